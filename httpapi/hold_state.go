package httpapi

import (
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// clientHold is a hold as its client knows it. It decides what the client must be told next, and what the end of
// the hold means for the lock. Hold streams and pipelines only encode its transitions.
//
// Only the goroutine that writes to the client may use it.
type clientHold struct {
	locks.Hold
	q     *call
	audit *slog.Logger // nil without an audit log

	connected  bool // the client was still connected after its place had been created
	told       bool // the client was told of the grant
	position   int  // the last position in the queue that it was told; 0 if it never waited
	inJeopardy bool
	token      lease.Token // of the grant that the audit log has recorded; 0 while there is none
}

// holdTransition is a change of a hold that its client has not been told yet.
type holdTransition int

const (
	holdUnchanged holdTransition = iota
	holdQueued                   // it has entered the queue, or moved in it
	holdGranted
	holdInJeopardy
	holdRecovered // it was renewed after being in jeopardy
	holdLost
)

// holdEnd is the reason why the API ends a hold.
type holdEnd int

const (
	holdDetached     holdEnd = iota // the sidecar or a proxy closed the connection, or the hold is lost
	holdDisconnected                // the client closed the connection
	holdCanceled                    // the client canceled the hold, or replaced it with another request
)

// beginHold handles the result of a request for a hold. It returns either the hold or a problem.
func (q *call) beginHold(h locks.Hold, out *locks.Outcome, err error) (*clientHold, *problem) {
	if p := q.unsettled(out, err); p != nil {
		q.audit.record(out, err)
		return nil, p
	}
	c := &clientHold{Hold: h, q: q, audit: q.audit.holdLog(out)}
	if c.audit != nil {
		c.State() // records a grant, even if the client is gone before it is told
	}
	return c, nil
}

// State returns the current state of the hold, and records a new grant in the audit log.
func (h *clientHold) State() locks.HoldState {
	now := h.Hold.State()
	switch {
	case h.audit == nil:
	case now.Standing != lease.Holding:
		h.token = 0
	case h.token == 0:
		h.token = now.Token
		h.audit.Info("granted", "token", uint64(h.token))
	}
	return now
}

// advance returns the next transition toward the state now. From then on, the client counts as having been told.
//
// A renewal is due after a third of the TTL. If half of the TTL passes without one, the hold is in jeopardy.
func (h *clientHold) advance(now *locks.HoldState) holdTransition {
	switch {
	case now.Lost != "":
		return holdLost
	case now.Standing == lease.Waiting && now.Position == h.position:
		return holdUnchanged
	case now.Standing == lease.Waiting:
		h.connected, h.position = true, now.Position
		return holdQueued
	case !h.told:
		h.connected, h.told = true, true
		return holdGranted
	case now.Jeopardy() == h.inJeopardy:
		return holdUnchanged
	}
	if h.inJeopardy = !h.inJeopardy; !h.inJeopardy {
		return holdRecovered
	}
	h.q.api.recorder.Jeopardy()
	return holdInJeopardy
}

// untilNextTransition returns how long a granted hold can go without a renewal before it is in jeopardy, or lost.
func untilNextTransition(now *locks.HoldState) time.Duration {
	if now.Jeopardy() {
		return now.ValidFor
	}
	return now.ValidFor - now.TTL/2 + time.Millisecond
}

// ending decides what the end of the hold does to its place.
//
// Only the client releases it. If the connection was closed by anyone else, the client may still be working. A
// remote client that chose its lease ID and is still waiting may be reconnecting through a load balancer, so it
// keeps its place in the queue.
func (h *clientHold) ending(why holdEnd) locks.Ending {
	return locks.Ending{
		Release: why == holdCanceled || why == holdDisconnected && (h.told || !h.q.mayReturn()),
		Told:    h.told,
		Latest:  (h.connected || why == holdCanceled) && near(h.q.r),
	}
}

// end ends the hold, and records a release in the audit log. It may wait for the cluster.
func (h *clientHold) end(why holdEnd) {
	ending := h.ending(why)
	if ending.Release && h.token != 0 {
		h.audit.Info("released", "token", uint64(h.token))
	}
	h.End(ending)
}

// connectionEnd returns why the connection of a request has ended, or why its client no longer receives data. A
// close by a proxy does not count as one by the client, which may still rely on the last frame.
func (q *call) connectionEnd() holdEnd {
	if !forwarded(q.r) && closedByClient(q.r.Context(), near(q.r)) {
		return holdDisconnected
	}
	return holdDetached
}
