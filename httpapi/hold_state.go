package httpapi

import (
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// clientHold tracks what a client knows about its hold. It decides which transition to report next and what closing
// the hold means for the lock. Hold streams and pipelines only encode the transitions.
//
// Only the goroutine that writes to the client may use it.
type clientHold struct {
	locks.Hold
	req   *request
	audit *slog.Logger // nil if auditing is disabled

	connected  bool // the client was still connected after its claim was created
	notified   bool // the client was notified of the grant
	position   int  // last reported queue position; 0 if it never waited
	inJeopardy bool
	token      lease.Token // grant recorded in the audit log; 0 if there is none
}

// holdTransition is a change in a hold's state that has not yet been reported to the client.
type holdTransition int

const (
	holdUnchanged holdTransition = iota
	holdQueued                   // entered the queue, or moved within it
	holdGranted
	holdInJeopardy
	holdRecovered // renewed after being in jeopardy
	holdLost
)

// holdCloseReason is the reason why the API closes a hold.
type holdCloseReason int

const (
	holdDetached     holdCloseReason = iota // the sidecar or an HTTP proxy closed the connection, or the hold was lost
	holdDisconnected                        // the client closed the connection
	holdCanceled                            // the client canceled the hold, or replaced it with another request
)

// newClientHold converts the result of a hold request into either a clientHold or a problem.
func (req *request) newClientHold(h locks.Hold, out *locks.TimedResult, err error) (*clientHold, *problem) {
	if p := req.resultToProblem(out, err); p != nil {
		req.audit.record(out, err)
		return nil, p
	}
	c := &clientHold{Hold: h, req: req, audit: req.audit.holdLogger(out)}
	if c.audit != nil {
		c.State() // audits the grant even if the client disconnects before it is notified
	}
	return c, nil
}

// State returns the current state of the hold, and records a new grant in the audit log.
func (h *clientHold) State() locks.HoldState {
	state := h.Hold.State()
	switch {
	case h.audit == nil:
	case state.ClaimState != lease.Holding:
		h.token = 0
	case h.token == 0:
		h.token = state.Token
		h.audit.Info("granted", "token", uint64(h.token))
	}
	return state
}

// advance returns the next transition toward state, and from then on treats the client as notified of it.
//
// A renewal is due after a third of the TTL. If half of the TTL passes without one, the hold is in jeopardy.
func (h *clientHold) advance(state *locks.HoldState) holdTransition {
	switch {
	case state.Lost != "":
		return holdLost
	case state.ClaimState == lease.Waiting && state.Position == h.position:
		return holdUnchanged
	case state.ClaimState == lease.Waiting:
		h.connected, h.position = true, state.Position
		return holdQueued
	case !h.notified:
		h.connected, h.notified = true, true
		return holdGranted
	case state.InJeopardy() == h.inJeopardy:
		return holdUnchanged
	}
	if h.inJeopardy = !h.inJeopardy; !h.inJeopardy {
		return holdRecovered
	}
	h.req.api.recorder.Jeopardy()
	return holdInJeopardy
}

// untilNextTransition returns how long a granted hold can go without a renewal before it is in jeopardy, or lost.
func untilNextTransition(state *locks.HoldState) time.Duration {
	if state.InJeopardy() {
		return state.ValidFor
	}
	return state.ValidFor - state.TTL/2 + time.Millisecond
}

// closeOptions decides what happens to the claim when the hold is closed.
//
// Only the client can release the claim. If anything else closed the connection, the client may still be working. A
// remote client that chose its own lease ID and is still waiting may be reconnecting through a load balancer, so its
// claim stays in the queue.
func (h *clientHold) closeOptions(reason holdCloseReason) locks.CloseOptions {
	return locks.CloseOptions{
		Release:           reason == holdCanceled || reason == holdDisconnected && (h.notified || !h.req.mayRetry()),
		GrantDelivered:    h.notified,
		SupersedesEarlier: (h.connected || reason == holdCanceled) && isLocal(h.req.httpReq),
	}
}

// finish closes the hold and records any release in the audit log. It may block on the cluster.
func (h *clientHold) finish(reason holdCloseReason) {
	opts := h.closeOptions(reason)
	if opts.Release && h.token != 0 {
		h.audit.Info("released", "token", uint64(h.token))
	}
	h.Close(opts)
}

// connCloseReason classifies why a request's connection was closed or its client stopped receiving data. A close by
// an HTTP proxy does not count as a close by the client, which may still be relying on the last frame.
func (req *request) connCloseReason() holdCloseReason {
	if !isForwarded(req.httpReq) && closedByClient(req.httpReq.Context(), isLocal(req.httpReq)) {
		return holdDisconnected
	}
	return holdDetached
}
