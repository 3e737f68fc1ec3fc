package locks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// renewer keeps the leases of waiting requests and holds alive. It batches all due leases into one command, so that
// traffic grows with the number of sidecars rather than the number of leases. It does not renew leases that callers
// renew themselves; otherwise a crashed candidate would remain leader forever.
type renewer struct {
	service *Service
	wake    replica.Notifier // signaled when a lease needs an early renewal

	mu      sync.Mutex
	tracked map[*trackedLease]struct{}
	running bool // run is active and has not decided to return
}

// trackedLease is a lease that the renewer keeps alive for one request or hold.
type trackedLease struct {
	renewal  lease.Renewal
	names    []string // resources that the lease holds or waits for
	interval time.Duration
	due      time.Time
	onResult func(renewalResult) // called after each attempt; may be nil; must not block
	describe func() ActiveClient // called with no lock held

	watch   func()    // holds only: starts a watch that calls renewNow; called with no lock held
	watchAt time.Time // when to call watch; zero if not scheduled
	changed bool      // the last watch has fired
}

// renewalResult is the result of one attempt to renew a lease.
type renewalResult struct {
	lease.RenewalResult
	sent    time.Duration // when the command was first sent, in boot time
	errCode lease.Code    // set if the command failed, leaving the other fields empty
}

// newTrackedLease returns a trackedLease for the lease of c, which belongs to a waiting request or a hold.
func newTrackedLease(c *lease.Command, hold bool, ttl time.Duration, onResult func(renewalResult),
	describe func() ActiveClient) *trackedLease {
	r := lease.Renewal{Space: c.Space, Name: c.Name, Lease: c.Lease, Attempt: c.Attempt, Hold: hold}
	return &trackedLease{renewal: r, names: c.Names(), interval: renewInterval(ttl, hold), onResult: onResult, describe: describe}
}

// add starts renewing l at its interval until remove is called.
func (r *renewer) add(l *trackedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.due = time.Now().Add(l.interval)
	r.tracked[l] = struct{}{}
	if !r.running {
		r.running = r.service.cfg.Go(r.run)
	}
}

// renewInterval returns a third of the TTL, which tolerates two failed renewals. While a hold is queued, its lease
// has the TTL of a waiter.
func renewInterval(ttl time.Duration, hold bool) time.Duration {
	if hold {
		return min(ttl/3, lease.WaitingTTL/3, maxRenewInterval)
	}
	return min(ttl, lease.WaitingTTL) / 3
}

// markGranted switches the lease of a newly granted hold to the renewal interval for its own TTL. The watch is
// deferred to the next check, because most locks are released before then.
func (r *renewer) markGranted(l *trackedLease, ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.interval = min(ttl/3, maxRenewInterval)
	l.due, l.watchAt = time.Now().Add(l.interval), time.Now()
}

// markWatched cancels the scheduled watch of a lease that is already being watched.
func (r *renewer) markWatched(l *trackedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.watchAt = time.Time{}
}

// renewNow schedules an immediate renewal of a lease that may have changed.
func (r *renewer) renewNow(l *trackedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.due, l.changed = time.Time{}, true
	r.wake.Notify()
}

func (r *renewer) remove(l *trackedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.tracked, l)
}

// run renews leases until none are left or the node closes.
func (r *renewer) run() {
	ctx := r.service.ctx
	ticker := time.NewTicker(renewCheckInterval)
	defer ticker.Stop()
	for !r.stopIfIdle() {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-r.wake:
		}
		due, unwatched := r.takeDue(time.Now())
		for _, l := range unwatched {
			l.watch()
		}
		for len(due) > 0 {
			batch := due[:min(len(due), lease.MaxKeepAlive)]
			due = due[len(batch):]
			r.renew(ctx, batch)
		}
	}
}

// stopIfIdle reports whether run should return because there are no leases. The next call to add restarts it.
func (r *renewer) stopIfIdle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = len(r.tracked) > 0
	return !r.running
}

// takeDue returns the leases that are due before the next check and schedules their next renewal. It also returns the
// leases whose watch should be started.
func (r *renewer) takeDue(now time.Time) (due, unwatched []*trackedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.tracked {
		if l.due.Before(now.Add(renewCheckInterval)) {
			due = append(due, l)
			l.due = now.Add(l.interval)
		}
		if !l.watchAt.IsZero() && !now.Before(l.watchAt) {
			unwatched = append(unwatched, l)
			l.watchAt = time.Time{}
		}
	}
	return due, unwatched
}

// renew sends one batch and reports the results.
func (r *renewer) renew(ctx context.Context, batch []*trackedLease) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	c := lease.Command{Op: lease.OpKeepAlive, Renewals: make([]lease.Renewal, len(batch))}
	for i, l := range batch {
		c.Renewals[i] = l.renewal
	}
	out, _, err := r.service.submit(ctx, submission{command: c, retryOverload: true})
	if err == nil && len(out.Renewals) != len(batch) {
		err = errors.New("response does not match the request")
	}
	if err != nil {
		r.service.cfg.Log.Warn("failed to renew leases; retrying", "leases", len(batch), "err", err)
	}
	r.reschedule(batch, err == nil)
	for i, l := range batch {
		switch {
		case l.onResult == nil:
		case err != nil:
			l.onResult(renewalResult{errCode: renewErrCode(err)})
		default:
			l.onResult(renewalResult{RenewalResult: out.Renewals[i], sent: out.sent})
		}
	}
}

// renewErrCode returns the error code reported to a holder whose lease could not be renewed. An unknown outcome is
// reported as NoQuorum, because the renewal was not confirmed.
func renewErrCode(err error) lease.Code {
	var replicaErr *replica.Error
	if errors.As(err, &replicaErr) && replicaErr.Code != replica.OutcomeUnknown {
		return replicaErr.Code
	}
	return replica.NoQuorum
}

// reschedule makes the leases in batch due immediately if their renewal failed. If it succeeded, leases whose watch
// has fired get a new watch at the next check. Watches are not restarted after a failure, because without a Raft
// leader each one would fire immediately.
func (r *renewer) reschedule(batch []*trackedLease, renewed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range batch {
		if !renewed {
			l.due = time.Now()
		} else if l.changed {
			l.changed, l.watchAt = false, time.Now()
		}
	}
}

// leases returns all tracked leases. Their describe functions must be called without holding r.mu, because a hold may
// acquire r.mu while holding its own mutex.
func (r *renewer) leases() []*trackedLease {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.tracked))
}
