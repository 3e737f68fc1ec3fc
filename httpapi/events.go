package httpapi

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"os"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/events"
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
	watch, p := q.acquireSlot(q.api.limits.Watches, tooManyWatches)
	if p != nil {
		return p
	}
	defer watch.Release()
	slot, p := q.acquireSlot(q.api.limits.Streams, "")
	if p != nil {
		return p
	}
	defer slot.Release()
	ctx, cancel := streamContext(q)
	defer cancel()
	f := events.Filter{Space: q.v.kind, Prefix: keys.Common(spans), Reaches: q.key.Reaches}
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
func resumeAt(q *call) (*events.ID, *problem) {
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

// next waits for the next delivery and sends it, or sends an alive frame after a pause. An error ends
// the stream: the client has disconnected or is too slow, or this sidecar is shutting down.
func (s *stream) next(ctx context.Context, sub events.Subscription, f events.Filter) error {
	wait, cancel := context.WithDeadline(ctx, s.lastFrame.Add(EventsAliveEvery))
	defer cancel()
	d, err := sub.Next(wait)
	switch {
	case err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)):
		return err
	case d.State != nil:
		return s.state(ctx, d, f)
	}
	for i := range d.Events {
		s.event(&d.Events[i])
	}
	if len(d.Events) == 0 {
		id := sub.Position().String()
		s.stale = sub.Age()
		s.frame("alive", id, &api.AliveEvent{Event: "alive", ID: id, Staleness: millis(s.stale)})
	}
	return s.send()
}

// state sends a whole state as a sequence of frames. Only the last frame has an ID, so a client that
// reconnects before it starts over. The client has StateWrite to receive all frames; time spent
// waiting for other streams does not count.
func (s *stream) state(ctx context.Context, d events.Delivery, f events.Filter) error {
	next, stop := iter.Pull(s.q.stateFrames(d, f))
	defer stop()
	for remaining := StateWrite; remaining > 0; {
		frame, inFlight, more, err := s.encodeStateFrame(ctx, next)
		if err != nil {
			return err
		}
		began := time.Now()
		if err := s.sendCounted(frame, inFlight); err != nil || !more {
			return err
		}
		remaining -= time.Since(began)
	}
	return os.ErrDeadlineExceeded
}

// sendCounted sends a frame that is already counted against MaxInFlight, and then stops counting it.
func (s *stream) sendCounted(frame []byte, inFlight *admission.Reservation) error {
	defer inFlight.Release()
	return s.q.flush(frame, StreamWrite)
}

// errNoMemory ends an event stream whose state cannot be sent within the memory budget.
var errNoMemory = errors.New("no memory available for the state of an event stream")

// encodeStateFrame waits for this stream's turn and for memory, and encodes the next frame of a
// state. The frame is counted against MaxInFlight before another stream gets its turn. The caller
// must pass both to sendCounted.
func (s *stream) encodeStateFrame(ctx context.Context, next func() (*api.StateEvent, bool)) (
	frame []byte, inFlight *admission.Reservation, more bool, err error) {
	a := s.q.api
	done, err := a.limits.AwaitEncoder(ctx)
	if err != nil {
		return nil, nil, false, err
	}
	defer done()
	if !a.limits.AwaitMemory(ctx) {
		if ctx.Err() == nil {
			a.log.Warn("closing event stream because unsent responses exceed the memory budget",
				"limit_bytes", MaxInFlight)
		}
		return nil, nil, false, errNoMemory
	}
	event, _ := next() // there is always a frame until one has More unset
	s.frame("state", event.ID, event)
	more, *event = event.More, api.StateEvent{} // do not retain the names while the client reads
	frame = s.q.out.take()
	return frame, s.q.countInFlight(frame), more, nil
}

// stateFrames splits a state into events of about maxStateFrame bytes. It yields at least one event.
func (q *call) stateFrames(d events.Delivery, f events.Filter) iter.Seq[*api.StateEvent] {
	newEvent := func() *api.StateEvent {
		return &api.StateEvent{
			Event: "state", Index: d.State.Index(), Locks: []api.Lock{}, Elections: []api.Election{}, More: true,
		}
	}
	return func(yield func(*api.StateEvent) bool) {
		event, size := newEvent(), 0
		for space, info := range q.namesInUse(d.State, f) {
			if size >= maxStateFrame {
				if !yield(event) {
					return
				}
				event, size = newEvent(), 0
			}
			size += info.Size()
			if space == lease.Locks {
				event.Locks = append(event.Locks, lockState(info))
			} else {
				event.Elections = append(event.Elections, electionState(info))
			}
		}
		event.More, event.ID = false, d.ID.String()
		yield(event)
	}
}

// namesInUse iterates over the locks and elections of a state that match a filter and that the
// caller may see.
func (q *call) namesInUse(state *lease.Snapshot, f events.Filter) iter.Seq2[lease.Space, *lease.Info] {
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

func (s *stream) event(h *events.Event) {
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
