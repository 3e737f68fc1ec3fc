package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sidelock/sidelock/api"
)

// cancelIfLost marks the hold as lost if err, the error from a request that carried its lease ID, shows that the
// resource is no longer held. It reports whether it did so.
func (h *hold) cancelIfLost(err error) bool {
	lost := h.asLostError(err)
	if errors.Is(err, ErrHeld) {
		// The cluster treated the request as a new lease, so the old lease has expired and its tombstone is gone.
		lost = h.lostError(reasonExpired, "")
	}
	if lost == nil {
		return false
	}
	h.markLost(lost)
	h.markLeaseGone()
	return true
}

// handleReplacedLease handles a message that reports a new queue position or a new grant for a resource that was
// already held. The cluster no longer knew the lease and treated the request as a new acquire, which must be
// released.
func (h *hold) handleReplacedLease() {
	h.markLost(h.lostError(reasonExpired, ""))
	go h.finish()
}

func (h *hold) handleLost(msg *pipelineMessage) {
	switch h.phase {
	case phaseWaiting:
		h.handleRequestError(nil, errorFromProblem(h.opName(), api.Problem{
			Status: http.StatusGone, Code: api.CodeLeaseEnded, Title: "queue position lost", Reason: msg.Reason, Message: msg.Message,
		}))
		return
	case phaseHeld:
		h.markLost(h.lostError(msg.Reason, msg.Message))
	}
	if msg.Reason != reasonForceReleased { // a force-released claim remains until Release
		h.markLeaseGone()
	}
}

// markLost cancels the grant's context. The lease may still be valid, and its requests stay open until Release, so
// that a program that resumes late has time to finish its current step.
func (h *hold) markLost(lost *LostError) {
	if lost.Reason != reasonDeadline && lost.Reason != reasonForceReleased {
		h.freed.Store(true)
	}
	h.cancel(lost)
	h.phase = phaseCanceled
}

// markLeaseGone discards a hold whose lease no longer exists.
func (h *hold) markLeaseGone() {
	h.leaseGone, h.phase = true, phaseDone
	h.cancelRequests()
	delete(h.conns.holds, h)
}

// cancelRequests cancels all of the hold's requests, with the same effect as closing their connections. The caller
// must hold connManager.mu.
func (h *hold) cancelRequests() { h.dropRequests((*pipeline).cancelRequest) }

func (h *hold) dropRequests(drop func(*pipeline, *pipelineRequest)) {
	reqs := h.requests
	h.requests = nil
	for _, req := range reqs {
		drop(req.p, req)
	}
}

// cancelAcquire fails a pending acquire because the caller's context is done.
func (h *hold) cancelAcquire(ctx context.Context) {
	h.conns.mu.Lock()
	defer h.conns.mu.Unlock()
	if h.phase != phaseWaiting {
		return
	}
	last := h.lastErr
	switch {
	case last != nil:
	case h.position > 0:
		last = errorFromProblem(h.request.op, api.Problem{
			Status: http.StatusLocked, Code: api.CodeWaitTimeout, Title: "held by another client", Retryable: true,
			Detail: fmt.Sprintf("request was queued at position %d", h.position),
		})
	default:
		last = &unreachableError{h.request.op, errNoResponse}
	}
	h.failAcquire(contextError(ctx, h.request.op, last))
	h.leaseGone = false // an earlier rejection does not determine the outcome of the last attempt
}

// failAcquire completes a pending acquire with err. The caller must hold connManager.mu.
func (h *hold) failAcquire(err error) {
	if h.phase == phaseDone {
		return
	}
	h.leaseGone = isFinalRejection(err)
	h.acquireErr = err
	h.cancel(err)
	h.phase = phaseDone
	close(h.acquireDone)
}

// cleanUpFailedAcquire withdraws a failed acquire. Canceling the request is enough if the sidecar has acknowledged
// it, except that a grant may already be in flight. In that case a remote sidecar sees a connection reset, which
// releases nothing, and a round would count as lost. Those cases and unacknowledged requests need an explicit
// release.
//
// The caller may be about to exit, so if a request was in flight, cleanUpFailedAcquire waits up to [abandonTimeout]
// for the release to complete.
func (h *hold) cleanUpFailedAcquire() {
	h.conns.mu.Lock()
	inFlight := len(h.requests) > 0
	mayBeGranted := !inFlight || h.moved || !h.requests[0].responded ||
		h.requests[len(h.requests)-1].p.unary || h.c.remote || h.request.form.Has("round")
	if !h.request.form.Has("round") {
		h.cancelRequests()
	}
	delete(h.conns.holds, h)
	h.conns.mu.Unlock()
	defer func() { // cancel only after reporting that no work ran under the grant
		h.conns.mu.Lock()
		defer h.conns.mu.Unlock()
		h.cancelRequests()
	}()
	if !mayBeGranted || h.leaseGone {
		return
	}
	released := make(chan struct{})
	go func() {
		defer close(released)
		h.c.abandon(h.kind, h.firstName, h.lease, h.ttl)
	}()
	if inFlight {
		select {
		case <-released:
		case <-time.After(abandonTimeout):
		}
	}
}

// finish releases the lease if it may still exist, and closes all of the hold's requests.
func (h *hold) finish() {
	if h.finishing.Swap(true) {
		return
	}
	h.conns.mu.Lock()
	h.phase = phaseDone
	delete(h.conns.holds, h)
	gone := h.leaseGone
	h.conns.mu.Unlock()
	cancelAll := func() {
		h.conns.mu.Lock()
		defer h.conns.mu.Unlock()
		h.cancelRequests()
	}
	ctx, cancel := backgroundReleaseContext(h.ttl)
	defer cancel()
	// Keep the requests open during the release, so that the lock's history records "released" rather than
	// "disconnected". If there is no response within a second, cancel them, which also releases the lock.
	if !h.hasExitCode() {
		defer time.AfterFunc(time.Second, cancelAll).Stop()
	}
	h.runRelease(ctx, h.ttl, func(ctx context.Context, c *Client) (err error) {
		if !gone {
			err = c.sendRelease(ctx, h.kind, h.firstName, h.lease, h.loadReleaseParams())
		}
		if err != nil {
			cancelAll()
			return err
		}
		h.conns.mu.Lock()
		defer h.conns.mu.Unlock()
		h.dropRequests((*pipeline).removeRequest)
		return nil
	})
}

// isWaitTimeout reports whether err means that the request was dequeued because a multi-lock acquire may wait for
// only a minute. The hold then re-enters the queue after [requeueBackoff].
func isWaitTimeout(err error) bool {
	apiErr, ok := errors.AsType[*Error](err)
	return ok && api.CodeWaitTimeout == cmp.Or(apiErr.Reason, apiErr.Code)
}

// isExplicitRelease reports whether err means that another caller released the lease using its ID.
func isExplicitRelease(err error) bool {
	apiErr, ok := errors.AsType[*Error](err)
	return ok && apiErr.Reason == reasonReleased
}
