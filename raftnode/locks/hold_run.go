package locks

import (
	"context"
	"errors"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// run follows the place until it leaves the queue or End is called.
func (h *hold) run() {
	defer close(h.done)
	for h.ctx.Err() == nil && h.State().Standing == lease.Waiting {
		h.awaitGrant()
	}
	h.watchNow()
}

// awaitGrant waits until a place in the queue may have changed, and gets its new state.
func (h *hold) awaitGrant() {
	switch h.acquisition.await(h.ctx) {
	case placeChanged:
		h.renew()
	case waitTimedOut:
		h.acquisition.queued = true
		out, err := h.acquisition.end(h.ctx, lease.OpEndWait)
		switch {
		case err == nil && out.Code == lease.WaitTimeout:
			h.mu.Lock()
			h.loseLocked(WaitOver, "")
			h.mu.Unlock()
		case err == nil && out.isQueued():
			h.awaitClose() // a later connection of this client waits with the same lease
		default:
			h.handle(out, err)
		}
	case sidecarStops:
		h.awaitClose()
	}
}

func (h *hold) EndWait() {
	if h.endWait != nil {
		h.endWait()
	}
}

// watch makes the renewer renew a held lease at once when it may have changed. The answer has the
// state of the lease. The renewer calls watch.
func (h *hold) watch() {
	stop := h.service.cfg.Group.Watch(replica.Watch{Key: h.acquisition.key, Standing: lease.Holding}, Linearizable,
		func() { h.service.renewer.hurry(h.lease) })
	h.mu.Lock()
	before, over := h.stopWatch, h.ended || h.state.Lost != ""
	h.stopWatch = stop
	h.mu.Unlock()
	if before != nil {
		before()
	}
	if over {
		h.unwatch()
	}
}

// watchNow watches a held lease without waiting for the next check of the renewer.
func (h *hold) watchNow() {
	if h.State().Standing == lease.Holding {
		h.service.renewer.watched(h.lease)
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

// renew renews only this lease. The answer contains the state of the lease, and the renewal claims
// a grant. A repeated acquire would be wrong: it could revive an attempt that a later one of the
// client has replaced.
func (h *hold) renew() {
	c := lease.Command{Op: lease.OpKeepAlive, Renewals: []lease.Renewal{h.lease.renewal}}
	out, _, err := h.service.submit(h.ctx, submission{command: c, retryOverload: true})
	if err == nil && len(out.Kept) == 1 {
		h.update(out.Kept[0], out.sent)
		return
	}
	h.handle(out, err)
}

// handle applies an outcome. After an error it waits before run tries again.
func (h *hold) handle(out Outcome, err error) {
	var made *replica.Error
	switch {
	case err == nil:
		h.update(keptOf(&out), out.sent)
	case errors.As(err, &made) && made.Code == replica.Draining:
		h.awaitClose()
	case h.ctx.Err() == nil:
		_ = replica.AwaitRetry(h.ctx, h.service.ctx, h.service.cfg.Group.LeaderChanged()) // run checks ctx
	}
}

// askToClose asks the owner of the connection to close it.
func (h *hold) askToClose() {
	h.mu.Lock()
	h.state.Closing = true
	h.mu.Unlock()
	h.changed()
}

// awaitClose is askToClose, and waits for the call of End.
func (h *hold) awaitClose() {
	h.askToClose()
	<-h.ctx.Done()
}

// Ending describes how a hold ends.
type Ending struct {
	// Release: the client has ended the hold, so its place is released. Otherwise only this sidecar
	// closes the connection. The lease then lives until its TTL has passed, and a hold with the
	// same lease resumes it. The other fields are for a release.
	Release bool
	// Told: the client was told that it holds the name, so it may have worked.
	Told bool
	// Latest: the connection certainly existed when the place was taken. Then the release also counts
	// for earlier attempts of the client with this lease, for example through a sidecar that has
	// crashed. It does not count for them if another hold of the lease is open here.
	Latest bool
}

// End ends the hold. It does nothing if the hold is lost.
//
// A hold may be lost because its deadline has passed while no Raft leader could be reached. Its
// lease may still be alive then, because cluster time stands still without a Raft leader. End does
// not release it: the client may have renewed it through another sidecar.
func (h *hold) End(e Ending) {
	if !h.leave() {
		return
	}
	s, a := h.service, h.acquisition
	if e.Release {
		c := a.ending(lease.OpDisconnect)
		c.Told = e.Told
		c.Latest = e.Latest && !s.holds.has(a.key) // the client may rely on what another connection says
		s.withdrawInBackground(a, c, h.state.TTL)
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, detachTimeout)
	defer cancel()
	if _, _, err := s.submit(ctx, submission{command: a.ending(lease.OpDetach)}); err != nil {
		s.cfg.Log.Debug("could not detach from a hold that lives on", "name", a.key.Name, "err", err)
	}
}

func (h *hold) Released() { h.leave() }

// leave stops the work for this hold at this sidecar. It returns false if the hold was lost, or if leave
// had been called before.
func (h *hold) leave() bool {
	h.mu.Lock()
	again, lost := h.ended, h.state.Lost != ""
	h.ended = true
	h.mu.Unlock()
	if again {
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
