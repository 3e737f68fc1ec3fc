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

// hold serves a hold stream for as long as the client keeps the connection open. Only a close by the client releases
// the claim. A client that has closed only its sending side may still be reading, so the stream sends a "lost" event
// first.
func (k *resourceKind) hold(req *request) *problem {
	c := k.acquireCommand(req)
	wait := req.holdWait()
	req.params.wait = 0 // the timeouts below do not include the wait in the queue
	slot, ok := k.acquireStreamSlot(req)
	if !ok {
		return &problem{code: api.CodeTooManyRequests}
	}
	defer slot.Release()
	arrived := req.api.clock.Boot()
	ctx, cancel := req.context()
	defer cancel()
	if p := req.authorizeCommand(&c); p != nil {
		return p
	}
	handle, out, err := req.api.node.Hold(ctx, c, wait)
	hold, p := req.newClientHold(handle, &out, err)
	if p != nil {
		return p
	}
	h := holdStream{clientHold: hold, kind: k, lease: out.Lease, arrivedAt: arrived, keepAliveInterval: min(out.TTL/3, HoldKeepAliveInterval)}
	reason := holdDetached // after a panic, the client may still rely on the hold
	defer func() { h.finish(reason) }()
	if h.isClientGone() {
		reason = req.connCloseReason()
		return &problem{code: clientGone}
	}
	h.connected, h.stream = true, req.openStream(out.Index)
	if reason = h.run(); h.closeOptions(reason).Release {
		_ = h.send(&api.HoldEvent{Event: "lost", Reason: lease.Disconnected.String()})
	}
	return nil
}

// acquireStreamSlot acquires a slot for a hold stream. A client that has lost its stream must resume before its lease
// expires, so it may use the reserved slots.
func (k *resourceKind) acquireStreamSlot(req *request) (admission.Ticket, bool) {
	slot, ok := req.api.limits.Streams.Acquire(req.caller)
	if ok || !req.params.given.has(pLease) || !k.isHeld(req) {
		return slot, ok
	}
	return req.api.limits.Streams.AcquireReserved(req.caller)
}

// isHeld reports whether the request's lease currently holds the resource.
func (k *resourceKind) isHeld(req *request) bool {
	ctx, cancel := req.context()
	defer cancel()
	a, _, err := req.api.node.Query(ctx, lease.Query{Kind: lease.QueryLease, Lease: req.params.lease}, locks.Linearizable)
	return err == nil && a.Lease != nil && slices.ContainsFunc(a.Lease.Claims, func(p lease.Claim) bool {
		return p.Space == k.space && p.Name == req.name && p.State == lease.Holding
	})
}

// holdStream encodes a hold as a stream of frames.
type holdStream struct {
	*clientHold
	kind              *resourceKind
	stream            *responseStream
	lease             lease.ID
	keepAliveInterval time.Duration // maximum time between two frames

	arrivedAt time.Duration // when the request arrived, by the boot clock
	elapsed   time.Duration // time from arrivedAt until the current state was read

	lastFrame        time.Time
	reportedDeadline time.Time // when the most recently sent validity runs out
}

func (h *holdStream) isClientGone() bool {
	return h.req.httpReq.Context().Err() != nil || isConnClosed(h.req.httpReq.Context())
}

// mayRetry reports whether the client of a blocking request might retry with the same lease after its connection is
// closed, since a load balancer may have closed it. In that case the claim stays in the queue until the lease
// expires, as it would after a crash of this sidecar.
func (req *request) mayRetry() bool { return req.params.given.has(pLease) && !isLocal(req.httpReq) }

// isForwarded reports whether the request's headers show that it came through an HTTP proxy.
func isForwarded(r *http.Request) bool {
	for _, name := range [...]string{"Via", "Forwarded", "X-Forwarded-For"} {
		if len(r.Header[name]) > 0 {
			return true
		}
	}
	return false
}

// isLocal reports whether the client is on this host, in which case an earlier close is visible immediately. A remote
// client's close may still be in transit, so an open connection proves nothing, and neither does a reset.
func isLocal(r *http.Request) bool {
	if isForwarded(r) {
		return false
	}
	if addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && addr.Network() == "unix" {
		return true
	}
	addr, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

// run sends frames until the hold is lost or the connection is closed, and returns the reason.
func (h *holdStream) run() holdCloseReason {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// Read the clock before the state, so that a pause in between cannot extend the reported validity.
		h.elapsed = h.req.api.clock.Boot() - h.arrivedAt
		state := h.State()
		if state.Closing {
			return holdDetached
		}
		if state.ClaimState == lease.Holding && !h.notified && h.isClientGone() {
			return h.req.connCloseReason() // the client was never notified of the grant
		}
		if event := h.nextFrame(&state); event != nil {
			h.lastFrame = time.Now()
			h.reportedDeadline = h.lastFrame.Add(state.ValidFor)
			if h.send(event) != nil {
				return h.req.connCloseReason()
			}
		}
		if state.Lost != "" {
			return holdDetached
		}
		timer.Reset(h.untilNextFrame(&state))
		select {
		case <-h.Changed():
		case <-timer.C:
		case <-h.req.key.Context.Done():
			return holdDetached // as in a drain, the lock lasts until its TTL expires and can be resumed with another key
		case <-h.req.httpReq.Context().Done():
			return h.req.connCloseReason()
		}
	}
}

func (h *holdStream) send(event *api.HoldEvent) error {
	h.stream.encodeFrame(event.Event, "", event)
	return h.stream.send()
}

// nextFrame returns the next frame, or nil if none is due.
//
// In addition to transitions, it repeats the state at least every keepAliveInterval and reports a successful renewal
// immediately. Otherwise a client with a short TTL would soon have to stop, because it would know only the previous
// deadline.
func (h *holdStream) nextFrame(state *locks.HoldState) *api.HoldEvent {
	switch h.advance(state) {
	case holdLost:
		return &api.HoldEvent{Event: "lost", Reason: string(state.Lost), Message: state.Message}
	case holdGranted:
		return h.withValidity(state, &api.HoldEvent{
			Event: h.kind.holding, Lease: string(h.lease), Token: uint64(state.Token), TTL: millis(state.TTL),
		})
	case holdUnchanged:
		renewed := h.notified && state.ValidFor > time.Until(h.reportedDeadline)+h.keepAliveInterval/2
		if !renewed && time.Since(h.lastFrame) < h.keepAliveInterval {
			return nil
		}
	}
	switch {
	case state.ClaimState == lease.Waiting:
		return &api.HoldEvent{Event: h.kind.waiting, Position: state.Position, Lease: string(h.lease)}
	case h.inJeopardy:
		return h.withValidity(state, &api.HoldEvent{Event: "jeopardy", Reason: string(jeopardyReason(state.RenewErr))})
	}
	return h.withValidity(state, &api.HoldEvent{Event: "keepalive"})
}

// jeopardyReason returns why a hold in jeopardy was not renewed. last is the error code of the last renewal, or OK if
// that renewal has had no response yet.
func jeopardyReason(last lease.Code) lease.Code { return cmp.Or(last, raftnode.NoQuorum) }

// withValidity sets the hold's validity and at_ms, the offset from the request's arrival at which the validity
// starts. The client adds both to the time at which it sent the request, so a frame that is delayed or read late
// cannot extend the validity.
func (h *holdStream) withValidity(state *locks.HoldState, l *api.HoldEvent) *api.HoldEvent {
	l.At, l.ValidFor = new(millis(h.elapsed)), new(millis(state.ValidFor))
	return l
}

// untilNextFrame returns the time until the next frame is due if nothing changes.
func (h *holdStream) untilNextFrame(state *locks.HoldState) time.Duration {
	d := h.keepAliveInterval - time.Since(h.lastFrame)
	if state.ClaimState == lease.Holding {
		d = min(d, untilNextTransition(state))
	}
	return max(d, 0)
}

// listClients lists the clients that hold or wait for a resource through this sidecar. It does not contact the
// cluster, so it also works during an outage, when it is needed most. Clients in jeopardy come first, and those
// beyond the page size are only counted.
//
// The response also lists recent losses, because only this sidecar knows about a hold that was lost while the cluster
// was unavailable.
func listClients(req *request) *problem {
	if _, p := req.visibleRanges(req.params.prefix); p != nil {
		return p
	}
	var inJeopardy, healthy []locks.ActiveClient
	for _, k := range req.api.node.ActiveClients() {
		switch {
		case !strings.HasPrefix(k.Name, req.params.prefix) || !req.key.AllowsName(k.Name):
		case k.InJeopardy():
			inJeopardy = append(inJeopardy, k)
		default:
			healthy = append(healthy, k)
		}
	}
	clients := append(inJeopardy, healthy...)
	n := min(cmp.Or(req.params.pageSize, lease.DefaultListLimit), len(clients))
	list := &api.ClientList{Clients: mapSlice(clients[:n], toConnectedClient), Total: len(clients), InJeopardy: len(inJeopardy)}
	for _, l := range req.api.node.Losses() {
		if strings.HasPrefix(l.Name, req.params.prefix) && req.key.AllowsName(l.Name) {
			list.Lost = append(list.Lost, toLoss(&l))
		}
	}
	return req.reply(list)
}

func toConnectedClient(k *locks.ActiveClient) api.ConnectedClient {
	kind := kindOf(k.Kind)
	out := api.ConnectedClient{
		Kind: kind.name, Name: k.Name, Owner: k.Owner, State: kind.waiting, Stream: !k.IsRequest, Position: k.Position,
		Token: orNull(uint64(k.Token)), TTL: millis(k.TTL), Jeopardy: k.InJeopardy(), Reason: orNull(string(k.RenewErr)),
	}
	if k.InJeopardy() {
		out.Reason = new(string(jeopardyReason(k.RenewErr)))
	}
	if k.ClaimState == lease.Holding {
		out.State, out.ValidFor = kind.holding, new(millis(k.ValidFor))
	}
	return out
}

func toLoss(l *locks.Loss) api.LostGrant {
	return api.LostGrant{
		Kind: kindOf(l.Kind).name, Name: l.Name, Owner: l.Owner, Token: uint64(l.Token), Reason: string(l.Reason),
		Message: orNull(l.Message), RenewError: orNull(string(l.RenewErr)), LostAgo: millis(l.Ago),
	}
}
