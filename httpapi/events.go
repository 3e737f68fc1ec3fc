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

// streamEvents serves an event stream. It starts with the current state or the missed events, and continues with new
// events.
func streamEvents(req *request) *problem {
	after, p := resumePosition(req)
	if p != nil {
		return p
	}
	spans, p := req.visibleRanges(req.params.prefix)
	if p != nil {
		return p
	}
	watch, p := req.acquireSlot(req.api.limits.Watches, tooManyWatches)
	if p != nil {
		return p
	}
	defer watch.Release()
	slot, p := req.acquireSlot(req.api.limits.Streams, "")
	if p != nil {
		return p
	}
	defer slot.Release()
	ctx, cancel := streamContext(req)
	defer cancel()
	f := events.Filter{Space: req.params.kind, Prefix: keys.CommonPrefix(spans), AllowsName: req.key.AllowsName}
	subscribeCtx, cancelSubscribe := req.context()
	sub, err := req.api.node.Subscribe(subscribeCtx, after, f)
	cancelSubscribe()
	switch {
	case errors.Is(err, raftnode.ErrNoReplica) && req.relayed:
		return &problem{code: raftnode.NotReady, detail: "this sidecar is no longer a member of the cluster"}
	case errors.Is(err, raftnode.ErrNoReplica):
		return relayEvents(req, ctx)
	case err != nil:
		return req.errToProblem(err)
	}
	s := req.openStream(sub.Index())
	if req.httpReq.Method == http.MethodHead {
		return nil
	}
	s.lastFrame = time.Now()
	for s.sendNext(ctx, sub, f) == nil {
		s.lastFrame = time.Now()
		if s.staleness > relayMaxStaleness && (req.relayed || len(req.api.node.EventSources()) > 0) {
			// This member has lost contact with the cluster. When the client resumes, another member will supply the
			// events.
			return nil
		}
	}
	return nil
}

// streamContext returns a context that is canceled when the request completes, the caller's key is revoked, or this
// sidecar shuts down its streams.
func streamContext(req *request) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(req.httpReq.Context())
	go func() {
		defer cancel()
		select {
		case <-req.api.node.ShutdownCh():
		case <-req.key.Context.Done():
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// resumePosition returns the position after which the caller wants to resume, or nil for a new stream. The header
// takes precedence over the parameter, because a browser that reconnects sends the header along with the original
// URL.
func resumePosition(req *request) (*events.ID, *problem) {
	for _, id := range req.httpReq.Header[lastEventHeader] {
		if p := req.params.set(pSince, id); p != nil {
			return nil, p
		}
		req.params.given |= pSince.bit
	}
	if !req.params.given.has(pSince) {
		return nil, nil
	}
	return &req.params.since, nil
}

// sendNext waits for the next delivery and sends it, or sends a keepalive frame if the stream is idle. An error
// terminates the stream: the client has disconnected or is too slow, or this sidecar is shutting down.
func (s *responseStream) sendNext(ctx context.Context, sub events.Subscription, f events.Filter) error {
	wait, cancel := context.WithDeadline(ctx, s.lastFrame.Add(EventsKeepAliveInterval))
	defer cancel()
	d, err := sub.Next(wait)
	switch {
	case err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)):
		return err
	case d.State != nil:
		return s.sendState(ctx, d, f)
	}
	for i := range d.Events {
		s.encodeEvent(&d.Events[i])
	}
	if len(d.Events) == 0 {
		id := sub.Position().String()
		s.staleness = sub.Age()
		s.encodeFrame("keepalive", id, &api.KeepAliveEvent{Event: "keepalive", ID: id, Staleness: millis(s.staleness)})
	}
	return s.send()
}

// sendState sends a complete state as a sequence of frames. Only the last frame has an ID, so a client that
// reconnects before receiving it starts over. The client must receive all frames within StateWriteTimeout, not
// counting time spent waiting for other streams.
func (s *responseStream) sendState(ctx context.Context, d events.Delivery, f events.Filter) error {
	next, stop := iter.Pull(s.req.stateFrames(d, f))
	defer stop()
	for remaining := StateWriteTimeout; remaining > 0; {
		frame, inFlight, more, err := s.encodeStateFrame(ctx, next)
		if err != nil {
			return err
		}
		start := time.Now()
		if err := s.sendCounted(frame, inFlight); err != nil || !more {
			return err
		}
		remaining -= time.Since(start)
	}
	return os.ErrDeadlineExceeded
}

// sendCounted sends a frame that already counts against MaxInFlightBytes, and then releases its reservation.
func (s *responseStream) sendCounted(frame []byte, inFlight *admission.Reservation) error {
	defer inFlight.Release()
	return s.req.flush(frame, StreamWriteTimeout)
}

// errNoMemory terminates an event stream whose state cannot be sent within the memory budget.
var errNoMemory = errors.New("no memory available for the state of an event stream")

// encodeStateFrame waits for the shared encoder and for memory, and encodes the next frame of a state. The frame is
// counted against MaxInFlightBytes before another stream may use the encoder. The caller must pass the frame and its
// reservation to sendCounted.
func (s *responseStream) encodeStateFrame(ctx context.Context, next func() (*api.StateEvent, bool)) (
	frame []byte, inFlight *admission.Reservation, more bool, err error) {
	a := s.req.api
	done, err := a.limits.AwaitEncoder(ctx)
	if err != nil {
		return nil, nil, false, err
	}
	defer done()
	if !a.limits.AwaitMemory(ctx) {
		if ctx.Err() == nil {
			a.log.Warn("closing event stream because unsent responses exceed the memory budget",
				"limit_bytes", MaxInFlightBytes)
		}
		return nil, nil, false, errNoMemory
	}
	event, _ := next() // there is always a frame until one has More unset
	s.encodeFrame("state", event.ID, event)
	more, *event = event.More, api.StateEvent{} // do not retain the names while the client reads
	frame = s.req.out.take()
	return frame, s.req.countInFlight(frame), more, nil
}

// stateFrames splits a state into events of about maxStateFrameBytes each. It yields at least one event.
func (req *request) stateFrames(d events.Delivery, f events.Filter) iter.Seq[*api.StateEvent] {
	newEvent := func() *api.StateEvent {
		return &api.StateEvent{
			Event: "state", Index: d.State.Index(), Locks: []api.Lock{}, Elections: []api.Election{}, More: true,
		}
	}
	return func(yield func(*api.StateEvent) bool) {
		event, size := newEvent(), 0
		for space, info := range req.resourcesInUse(d.State, f) {
			if size >= maxStateFrameBytes {
				if !yield(event) {
					return
				}
				event, size = newEvent(), 0
			}
			size += info.Size()
			if space == lease.Locks {
				event.Locks = append(event.Locks, toLock(info))
			} else {
				event.Elections = append(event.Elections, toElection(info))
			}
		}
		event.More, event.ID = false, d.ID.String()
		yield(event)
	}
}

// resourcesInUse iterates over the locks and elections in state that match the filter and are visible to the caller.
func (req *request) resourcesInUse(state *lease.Snapshot, f events.Filter) iter.Seq2[lease.Space, *lease.ResourceInfo] {
	return func(yield func(lease.Space, *lease.ResourceInfo) bool) {
		for _, space := range []lease.Space{lease.Locks, lease.Elections} {
			var page lease.QueryResult
			for more := f.Space == 0 || f.Space == space; more; more = page.Next != "" {
				page = state.Query(lease.Query{
					Kind: lease.QueryList, Space: space, Prefix: f.Prefix, After: page.Next,
					Limit: lease.DefaultListLimit, InUse: true,
				})
				for i := range page.Infos {
					name := page.Infos[i].Name
					if !f.AllowsName(name) {
						continue
					}
					whole := state.Query(lease.Query{Kind: lease.QueryResource, Space: space, Name: name})
					if !yield(space, whole.Info) {
						return
					}
				}
			}
		}
	}
}

func (s *responseStream) encodeEvent(h *events.Event) {
	ev := &h.Event
	line := &api.ChangeEvent{
		Event: ev.Kind.String(), ID: h.ID.String(), Kind: kindOf(ev.Space).name, Name: ev.Name, Owner: ev.Owner,
		Token: orNull(uint64(ev.Token)),
		At:    time.UnixMicro(ev.Wall), ViaNode: ev.Via, Message: ev.Message,
		ValueInfo: toValueInfo(ev.Version, ev.Size),
	}
	if ev.Space == lease.Elections {
		line.Value = &ev.Value
	}
	switch ev.Kind {
	case lease.EventGranted:
		line.Waited = new(millis(ev.Waited))
	case lease.EventExpired:
		line.ExpiryDelay = new(millis(ev.ExpiryDelay))
	case lease.EventDequeued:
		line.Reason = ev.Reason.String()
	}
	s.encodeFrame(line.Event, line.ID, line)
}
