package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// hold sends a stream for as long as the client keeps the connection open. Only a close by the
// client releases the place. A client that has closed only its sending side still reads, so the
// stream first sends lost.
func (k *kind) hold(q *call) *problem {
	c := k.acquisition(q)
	wait := q.holdWait()
	q.v.wait = 0 // the timeouts below do not include the wait in the queue
	slot, ok := k.openStream(q)
	if !ok {
		return &problem{code: api.SidecarFull}
	}
	defer slot.Release()
	arrived := q.api.clock.Boot()
	ctx, cancel := q.context()
	defer cancel()
	if p := q.permit(&c); p != nil {
		return p
	}
	place, out, err := q.api.node.Hold(ctx, c, wait)
	hold, p := q.beginHold(place, &out, err)
	if p != nil {
		return p
	}
	h := holdStream{clientHold: hold, kind: k, lease: out.Lease, arrived: arrived, every: min(out.TTL/3, HoldAliveEvery)}
	why := holdDetached // after a panic, the client may still rely on the hold
	defer func() { h.end(why) }()
	if h.gone() {
		why = q.connectionEnd()
		return &problem{code: clientGone}
	}
	h.connected, h.stream = true, q.stream(out.Index)
	if why = h.follow(); h.ending(why).Release {
		_ = h.send(&api.HoldEvent{Event: "lost", Reason: lease.Disconnected.String()})
	}
	return nil
}

// openStream takes a slot for the stream of a hold. A client that has lost its stream must resume before its
// lease expires, so it may use the reserved slots.
func (k *kind) openStream(q *call) (admission.Ticket, bool) {
	slot, ok := q.api.limits.Streams.Acquire(q.caller)
	if ok || !q.v.given.has(pLease) || !k.isHeld(q) {
		return slot, ok
	}
	return q.api.limits.Streams.AcquireReserved(q.caller)
}

// isHeld reports whether the lease of the request holds the name now.
func (k *kind) isHeld(q *call) bool {
	ctx, cancel := q.context()
	defer cancel()
	a, _, err := q.api.node.Query(ctx, lease.Query{Kind: lease.QueryLease, Lease: q.v.lease}, locks.Linearizable)
	return err == nil && a.Lease != nil && slices.ContainsFunc(a.Lease.Places, func(p lease.Place) bool {
		return p.Space == k.space && p.Name == q.name && p.Standing == lease.Holding
	})
}

// holdStream encodes a hold as a stream of frames.
type holdStream struct {
	*clientHold
	kind   *kind
	stream *stream
	lease  lease.ID
	every  time.Duration // maximum time between two frames

	arrived time.Duration // arrival of the request by the boot clock
	at      time.Duration // time from then to the state that is being sent

	lastFrame time.Time
	saidUntil time.Time // end of the validity that was sent last
}

func (h *holdStream) gone() bool {
	return h.q.r.Context().Err() != nil || connectionOver(h.q.r.Context())
}

// mayReturn reports whether the client of a call that waits may repeat it with the same lease after the
// end of its connection. A load balancer may have closed that. The place in the queue then stays as
// after a crash of this sidecar: until the lease expires.
func (q *call) mayReturn() bool { return q.v.given.has(pLease) && !near(q.r) }

// forwarded reports whether the request came through a proxy, according to its headers.
func forwarded(r *http.Request) bool {
	for _, name := range [...]string{"Via", "Forwarded", "X-Forwarded-For"} {
		if len(r.Header[name]) > 0 {
			return true
		}
	}
	return false
}

// near reports whether the client is on this host. An earlier close is then visible at once. A
// close by a remote client may still be in transit, so an open connection proves nothing, and
// neither does a reset.
func near(r *http.Request) bool {
	if forwarded(r) {
		return false
	}
	if addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && addr.Network() == "unix" {
		return true
	}
	addr, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

// follow sends frames until the hold or the connection ends. It returns why.
func (h *holdStream) follow() holdEnd {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// Read the clock before State, so that a pause in between does not extend the validity that
		// is sent.
		h.at = h.q.api.clock.Boot() - h.arrived
		now := h.State()
		if now.Closing {
			return holdDetached
		}
		if now.Standing == lease.Holding && !h.told && h.gone() {
			return h.q.connectionEnd() // the client was never told of the grant
		}
		if event := h.next(&now); event != nil {
			h.lastFrame = time.Now()
			h.saidUntil = h.lastFrame.Add(now.ValidFor)
			if h.send(event) != nil {
				return h.q.connectionEnd()
			}
		}
		if now.Lost != "" {
			return holdDetached
		}
		timer.Reset(h.quiet(&now))
		select {
		case <-h.Changed():
		case <-timer.C:
		case <-h.q.key.Life.Done():
			return holdDetached // as in a drain: what its client holds lives out its TTL, and may be resumed with another key
		case <-h.q.r.Context().Done():
			return h.q.connectionEnd()
		}
	}
}

func (h *holdStream) send(event *api.HoldEvent) error {
	h.stream.frame(event.Event, "", event)
	return h.stream.send()
}

// next returns the next frame, or nil if none is due.
//
// Besides transitions, it repeats the state at least every h.every, and reports a successful renewal at once.
// Otherwise a client with a short TTL would soon have to stop, because it only knows the previous deadline.
func (h *holdStream) next(now *locks.HoldState) *api.HoldEvent {
	switch h.advance(now) {
	case holdLost:
		return &api.HoldEvent{Event: "lost", Reason: string(now.Lost), Why: now.Why}
	case holdGranted:
		return h.valid(now, &api.HoldEvent{
			Event: h.kind.holding, Lease: string(h.lease), Token: uint64(now.Token), TTL: millis(now.TTL),
		})
	case holdUnchanged:
		renewed := h.told && now.ValidFor > time.Until(h.saidUntil)+h.every/2
		if !renewed && time.Since(h.lastFrame) < h.every {
			return nil
		}
	}
	switch {
	case now.Standing == lease.Waiting:
		return &api.HoldEvent{Event: h.kind.waiting, Position: now.Position, Lease: string(h.lease)}
	case h.inJeopardy:
		return h.valid(now, &api.HoldEvent{Event: "jeopardy", Reason: string(notRenewed(now.Doubt))})
	}
	return h.valid(now, &api.HoldEvent{Event: "alive"})
}

// notRenewed returns why a hold in jeopardy was not renewed. last is the error code of its last
// renewal, or OK if there was no answer yet.
func notRenewed(last lease.Code) lease.Code { return cmp.Or(last, raftnode.NoQuorum) }

// valid sets the validity of the hold, and at_ms, the time after the request from which it counts.
// The client adds both to the time at which it sent the request. A line that is delayed or read
// late therefore does not extend the validity.
func (h *holdStream) valid(now *locks.HoldState, l *api.HoldEvent) *api.HoldEvent {
	l.At, l.ValidFor = new(millis(h.at)), new(millis(now.ValidFor))
	return l
}

// quiet returns the time until the next frame is due, unless something changes.
func (h *holdStream) quiet(now *locks.HoldState) time.Duration {
	d := h.every - time.Since(h.lastFrame)
	if now.Standing == lease.Holding {
		d = min(d, untilNextTransition(now))
	}
	return max(d, 0)
}

// listClients returns the clients for which this sidecar keeps something. It does not ask the group,
// so it also works during an outage, when it is needed most. Those in jeopardy come first. Those
// beyond the size of the page are only counted.
//
// The recent losses follow. Only this sidecar knows of a hold that ended while the group was
// unavailable.
func listClients(q *call) *problem {
	if _, p := q.spans(q.v.prefix); p != nil {
		return p
	}
	var urgent, calm []locks.Keeping
	for _, k := range q.api.node.Keeps() {
		switch {
		case !strings.HasPrefix(k.Name, q.v.prefix) || !q.key.Reaches(k.Name):
		case k.Jeopardy():
			urgent = append(urgent, k)
		default:
			calm = append(calm, k)
		}
	}
	all := append(urgent, calm...)
	shown := min(cmp.Or(q.v.page, lease.DefaultListLimit), len(all))
	list := &api.ClientList{Clients: convert(all[:shown], keeping), Total: len(all), InJeopardy: len(urgent)}
	for _, l := range q.api.node.Losses() {
		if strings.HasPrefix(l.Name, q.v.prefix) && q.key.Reaches(l.Name) {
			list.Lost = append(list.Lost, loss(&l))
		}
	}
	return q.reply(list)
}

func keeping(k *locks.Keeping) api.ConnectedClient {
	kind := kindOf(k.Space)
	out := api.ConnectedClient{
		Kind: kind.name, Name: k.Name, Owner: k.Owner, State: kind.waiting, Stream: !k.Request, Position: k.Position,
		Token: orNull(uint64(k.Token)), TTL: millis(k.TTL), Jeopardy: k.Jeopardy(), Reason: orNull(string(k.Doubt)),
	}
	if k.Jeopardy() {
		out.Reason = new(string(notRenewed(k.Doubt)))
	}
	if k.Standing == lease.Holding {
		out.State, out.ValidFor = kind.holding, new(millis(k.ValidFor))
	}
	return out
}

func loss(l *locks.Loss) api.Loss {
	return api.Loss{
		Kind: kindOf(l.Space).name, Name: l.Name, Owner: l.Owner, Token: uint64(l.Token), Reason: string(l.Reason),
		Why: orNull(l.Why), NotRenewed: orNull(string(l.Doubt)), LostAgo: millis(l.Ago),
	}
}
