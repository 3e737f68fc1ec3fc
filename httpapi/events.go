package httpapi

import (
	"bufio"
	"context"
	"errors"
	"iter"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

const lastEventHeader = "Last-Event-Id"

// streamEvents sends an event stream. It starts with the current state or the missed events, and
// continues with new events.
func streamEvents(q *call) *problem {
	after, p := resumeAt(q)
	if p != nil {
		return p
	}
	spans, p := q.spans(q.v.prefix)
	if p != nil {
		return p
	}
	if p := q.api.watches.open(q.caller, tooManyWatches); p != nil {
		return p
	}
	defer q.api.watches.leave(q.caller)
	if p := q.api.streams.open(q.caller, ""); p != nil {
		return p
	}
	defer q.api.streams.leave(q.caller)
	ctx, cancel := streamContext(q)
	defer cancel()
	f := raftnode.Filter{Space: q.v.kind, Prefix: keys.Common(spans), Reaches: q.key.Reaches}
	begin, done := q.context()
	sub, err := q.api.node.Subscribe(begin, after, f)
	done()
	switch {
	case errors.Is(err, raftnode.ErrNoReplica) && q.relayed:
		return &problem{code: raftnode.NotReady, detail: "this sidecar is no longer a member of the group"}
	case errors.Is(err, raftnode.ErrNoReplica):
		return relayEvents(q, ctx)
	case err != nil:
		return q.failed(err)
	}
	s := q.stream(sub.Index())
	if q.r.Method == http.MethodHead {
		return nil
	}
	s.lastFrame = time.Now()
	for s.next(ctx, sub, f) == nil {
		s.lastFrame = time.Now()
		if s.send() != nil {
			return nil
		}
		if s.stale > relayStale && (q.relayed || len(q.api.node.EventMembers()) > 0) {
			// This member is cut off. When the client resumes, another member sends the events.
			return nil
		}
	}
	return nil
}

// streamContext returns a context that ends with the request, with the caller's key, and when this
// sidecar ends its streams.
func streamContext(q *call) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(q.r.Context())
	go func() {
		defer cancel()
		select {
		case <-q.api.node.Ending():
		case <-q.key.Life.Done():
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// resumeAt returns the position after which the caller wants to continue, or nil for a new stream.
// The header takes precedence over the parameter, because a browser that reconnects sends it with
// the original URL.
func resumeAt(q *call) (*raftnode.EventID, *problem) {
	for _, id := range q.r.Header[lastEventHeader] {
		if p := q.v.set(pSince, id); p != nil {
			return nil, p
		}
		q.v.given |= pSince.bit
	}
	if !q.v.given.has(pSince) {
		return nil, nil
	}
	return &q.v.since, nil
}

// next encodes the frames of the next delivery, or an alive frame after a pause. An error ends the
// stream: the client has disconnected or is too slow, or this sidecar is shutting down.
func (s *stream) next(ctx context.Context, sub Subscription, f raftnode.Filter) error {
	wait, cancel := context.WithDeadline(ctx, s.lastFrame.Add(EventsAliveEvery))
	defer cancel()
	d, err := sub.Next(wait)
	switch {
	case err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)):
		return err
	case d.State != nil:
		return s.state(d, f)
	}
	for i := range d.Events {
		s.event(&d.Events[i])
	}
	if len(d.Events) == 0 {
		id := sub.Position().String()
		s.stale = sub.Age()
		s.frame("alive", id, &api.AliveEvent{Event: "alive", ID: id, Staleness: millis(s.stale)})
	}
	return nil
}

// state encodes the frames of a whole state. It sends all frames except the last. Only the last has
// an ID, so that a client that reconnects before it starts again.
func (s *stream) state(d raftnode.Delivery, f raftnode.Filter) error {
	s.q.api.states.Lock()
	defer s.q.api.states.Unlock()
	end, size := time.Now().Add(StateWrite), 0
	part := api.StateEvent{
		Event: "state", Index: d.State.Index(), Locks: []api.Lock{}, Elections: []api.Election{}, More: true,
	}
	for space, info := range s.q.namesInUse(d.State, f) {
		if size >= maxStateFrame {
			s.frame("state", part.ID, &part)
			part.Locks, part.Elections, size = []api.Lock{}, []api.Election{}, 0 // not kept while the client reads
			s.q.api.states.Unlock()
			err, sent := s.send(), time.Now()
			s.q.api.states.Lock()
			switch {
			case err != nil:
				return err
			case sent.After(end):
				return os.ErrDeadlineExceeded
			case s.q.r.Context().Err() != nil:
				return s.q.r.Context().Err()
			}
			end = end.Add(time.Since(sent)) // the wait for other streams is not the client's delay
		}
		size += info.Size()
		if space == lease.Locks {
			part.Locks = append(part.Locks, lockState(info))
		} else {
			part.Elections = append(part.Elections, electionState(info))
		}
	}
	part.More, part.ID = false, d.ID.String()
	s.frame("state", part.ID, &part)
	return nil
}

// namesInUse iterates over the locks and elections of a state that match a filter and that the
// caller may see.
func (q *call) namesInUse(state *lease.Snapshot, f raftnode.Filter) iter.Seq2[lease.Space, *lease.Info] {
	return func(yield func(lease.Space, *lease.Info) bool) {
		for _, space := range []lease.Space{lease.Locks, lease.Elections} {
			var page lease.Answer
			for more := f.Space == 0 || f.Space == space; more; more = page.Next != "" {
				page = state.Answer(lease.Query{
					Kind: lease.QueryNames, Space: space, Prefix: f.Prefix, After: page.Next,
					Limit: lease.DefaultListLimit, InUse: true,
				})
				for i := range page.Infos {
					name := page.Infos[i].Name
					if !f.Reaches(name) {
						continue
					}
					whole := state.Answer(lease.Query{Kind: lease.QueryName, Space: space, Name: name})
					if !yield(space, whole.Info) {
						return
					}
				}
			}
		}
	}
}

func (s *stream) event(h *raftnode.Event) {
	ev := &h.Event
	line := &api.ChangeEvent{
		Event: ev.Kind.String(), ID: h.ID.String(), Kind: kindOf(ev.Space).name, Name: ev.Name, Owner: ev.Owner,
		Token: orNull(uint64(ev.Token)),
		At:    time.UnixMicro(ev.Wall), ViaNode: ev.Via, Why: ev.Why,
		ValueInfo: valueInfo(ev.Version, ev.Size),
	}
	if ev.Space == lease.Elections {
		line.Value = &ev.Value
	}
	switch ev.Kind {
	case lease.EventGranted:
		line.Waited = new(millis(ev.Waited))
	case lease.EventExpired:
		line.Late = new(millis(ev.Late))
	case lease.EventLeft:
		line.Reason = ev.Reason.String()
	}
	s.frame(line.Event, line.ID, line)
}

// An agent has no replica, so it relays the event stream of a member. The connection uses the peer
// port. The member sends the stream in the format for the client, and the agent does not change it.
// If the member stops, the stream ends and the client resumes it.

// scopeHeader limits a relayed stream to the names that the client's API key covers. There is one
// header for each prefix of the key, and none if the key covers every name. So do not rename it, and do
// not limit a stream by another header: a member of an earlier release would send every name.
const scopeHeader = "Sidelock-Scope"

// relayEvents sends the event stream of a member to the client. It tries members for at most
// RequestTimeout.
func relayEvents(q *call, ctx context.Context) *problem {
	p := &problem{code: raftnode.NotReady,
		detail: "this sidecar is an agent, and no member of the group could be reached that sends it events; ask another sidecar, or again shortly"}
	end := time.Now().Add(RequestTimeout)
	for _, member := range q.api.node.EventMembers() {
		limit := min(relayAnswer, time.Until(end))
		if limit <= 0 {
			break
		}
		status, err := relay(q, ctx, member, time.Now().Add(limit))
		switch {
		case err != nil:
			q.api.log.Debug("a member sends no events", "member", member, "err", err)
		case status == http.StatusOK:
			return nil
		case status == http.StatusTooManyRequests:
			p = &problem{code: raftnode.Overloaded,
				detail: "the members of the group have no room for another event stream of an agent; ask one of them, or again shortly"}
		}
	}
	return p
}

// relay forwards the client's request to a member, which must begin to answer before a time. If the answer is a
// stream, relay copies it to the client until one of them ends it, ctx ends, or the member is silent for too long.
func relay(q *call, ctx context.Context, member string, before time.Time) (status int, err error) {
	dialing, cancel := context.WithDeadline(ctx, before)
	defer cancel()
	conn, err := q.api.node.DialEvents(dialing, member)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(before) // if it fails, so does what follows
	r := &http.Request{Method: q.r.Method, URL: q.r.URL, Host: "member", Header: http.Header{
		"Accept": q.r.Header["Accept"], lastEventHeader: q.r.Header[lastEventHeader], scopeHeader: q.key.Scope()}}
	if err := r.Write(conn); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return 0, err
	}
	if resp.StatusCode != http.StatusOK {
		return resp.StatusCode, nil
	}
	index, _ := strconv.ParseUint(resp.Header.Get(indexHeader), 10, 64)
	q.stream(index)
	for buf := make([]byte, relayBuffer); ; {
		_ = conn.SetDeadline(time.Now().Add(relaySilence))
		n, err := resp.Body.Read(buf)
		if n > 0 && q.write(buf[:n], StreamWrite) != nil || err != nil {
			return resp.StatusCode, nil
		}
	}
}
