package locks

import (
	"context"
	"errors"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// run tracks the claim until it is no longer queued or Close is called.
func (h *hold) run() {
	defer close(h.done)
	for h.ctx.Err() == nil && h.State().ClaimState == lease.Waiting {
		h.awaitGrant()
	}
	h.watchNow()
}

// awaitGrant blocks until the queued claim may have changed, and then fetches its state.
func (h *hold) awaitGrant() {
	switch h.acquisition.awaitWake(h.ctx) {
	case wakeClaimChanged:
		h.renew()
	case wakeTimeout:
		h.acquisition.queued = true
		out, err := h.acquisition.withdraw(h.ctx, lease.OpEndWait)
		switch {
		case err == nil && out.Code == lease.WaitTimeout:
			h.mu.Lock()
			h.markLostLocked(WaitTimeout, "")
			h.mu.Unlock()
		case err == nil && out.isQueued():
			h.awaitClose() // a newer connection of this client is waiting with the same lease
		default:
			h.handleResult(out, err)
		}
	case wakeShutdown:
		h.awaitClose()
	}
}

func (h *hold) CancelWait() {
	if h.cancelWait != nil {
		h.cancelWait()
	}
}

// watch registers a watch that triggers an immediate renewal when the held lease may have changed. The response to
// that renewal carries the lease's state. The renewer calls watch.
func (h *hold) watch() {
	stop := h.service.cfg.State.Watch(replica.Watch{WatchKey: h.acquisition.key, Standing: lease.Holding}, Linearizable,
		func() { h.service.renewer.renewNow(h.lease) })
	h.mu.Lock()
	stopPrevious, finished := h.stopWatch, h.closed || h.state.Lost != ""
	h.stopWatch = stop
	h.mu.Unlock()
	if stopPrevious != nil {
		stopPrevious()
	}
	if finished {
		h.unwatch()
	}
}

// watchNow watches a held lease without waiting for the renewer's next check.
func (h *hold) watchNow() {
	if h.State().ClaimState == lease.Holding {
		h.service.renewer.markWatched(h.lease)
		h.watch()
	}
}

func (h *hold) unwatch() {
	h.mu.Lock()
	stop := h.stopWatch
	h.stopWatch = nil
	h.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// renew renews this lease alone, which also takes up a grant and returns the lease's state. Resending the acquire
// command instead would be wrong, because it could revive a request that the client has since superseded.
func (h *hold) renew() {
	c := lease.Command{Op: lease.OpKeepAlive, Renewals: []lease.Renewal{h.lease.renewal}}
	out, _, err := h.service.submit(h.ctx, submission{command: c, retryOverload: true})
	if err == nil && len(out.Renewals) == 1 {
		h.update(out.Renewals[0], out.sent)
		return
	}
	h.handleResult(out, err)
}

// handleResult applies the result of a command. After an error, it backs off before run retries.
func (h *hold) handleResult(out TimedResult, err error) {
	var replicaErr *replica.Error
	switch {
	case err == nil:
		h.update(keepAliveResultOf(&out), out.sent)
	case errors.As(err, &replicaErr) && replicaErr.Code == replica.Draining:
		h.awaitClose()
	case h.ctx.Err() == nil:
		_ = replica.AwaitRetry(h.ctx, h.service.ctx, h.service.cfg.State.LeaderChanged()) // run checks ctx
	}
}

// requestClose signals the owner of the client connection to close it.
func (h *hold) requestClose() {
	h.mu.Lock()
	h.state.Closing = true
	h.mu.Unlock()
	h.onChange()
}

// awaitClose calls requestClose and blocks until Close is called.
func (h *hold) awaitClose() {
	h.requestClose()
	<-h.ctx.Done()
}

// CloseOptions controls how a hold is closed.
type CloseOptions struct {
	// Release reports that the client gave up the hold, so its claim is released. If it is false, the sidecar is
	// merely closing the connection: the lease lives until its TTL elapses, and a new hold with the same lease
	// resumes it. The other fields apply only if Release is set.
	Release bool
	// GrantDelivered reports that the client was notified of the grant and may have acted on it.
	GrantDelivered bool
	// SupersedesEarlier reports that the connection is known to have been open when the claim was made. The release
	// then also covers the client's earlier requests with this lease, such as those made through a sidecar that has
	// crashed. It is ignored if this sidecar has another open hold for the lease.
	SupersedesEarlier bool
}

// Close closes the hold. If the hold is lost, Close sends nothing to the cluster.
//
// A hold can be lost because its deadline passed while no Raft leader was reachable. Its lease may still be alive in
// that case, because cluster time does not advance without a leader. Close does not release it, since the client may
// have renewed it through another sidecar.
func (h *hold) Close(opts CloseOptions) {
	if !h.stop() {
		return
	}
	s, a := h.service, h.acquisition
	if opts.Release {
		c := a.withdrawalCommand(lease.OpDisconnect)
		c.GrantDelivered = opts.GrantDelivered
		c.SupersedesEarlier = opts.SupersedesEarlier && !s.holds.has(a.key) // the client may rely on another connection
		s.withdrawInBackground(a, c, h.state.TTL)
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, detachTimeout)
	defer cancel()
	if _, _, err := s.submit(ctx, submission{command: a.withdrawalCommand(lease.OpDetach)}); err != nil {
		s.cfg.Log.Debug("failed to detach from active hold", "name", a.key.Name, "err", err)
	}
}

func (h *hold) MarkReleased() { h.stop() }

// stop removes the hold from this sidecar and stops its background work. It returns false if the hold was lost or
// already stopped.
func (h *hold) stop() bool {
	h.mu.Lock()
	alreadyClosed, lost := h.closed, h.state.Lost != ""
	h.closed = true
	h.mu.Unlock()
	if alreadyClosed {
		return false
	}
	if h.cancel != nil {
		h.cancel()
		<-h.done
	}
	h.unwatch()
	h.service.renewer.remove(h.lease)
	h.service.holds.remove(h)
	return !lost
}
