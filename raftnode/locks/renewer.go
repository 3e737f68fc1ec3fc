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

// renewer renews the leases of waiting requests and of holds. All leases that are due go in one
// command, so the traffic grows with the number of sidecars and not of leases. The renewer does not
// renew leases that callers renew themselves. Otherwise a candidate that has crashed would lead
// forever.
type renewer struct {
	service *Service
	hurried replica.Notifier // has a value when a lease is due before its time

	mu      sync.Mutex
	all     map[*renewedLease]struct{}
	running bool // run has not decided to return
}

// renewedLease is one lease that is renewed for one request or hold.
type renewedLease struct {
	renewal  lease.Renewal
	names    []string // that the lease holds or waits for
	every    time.Duration
	due      time.Time
	onResult func(renewal)  // called after each try; may be nil, must not block
	describe func() Keeping // called with no lock held

	watch   func()    // of a hold: begins a watch that calls hurry; called with no lock held
	watchAt time.Time // when to call it; zero: not now
	changed bool      // the last watch has ended with a call of hurry
}

// renewal is the result of one try to renew a lease.
type renewal struct {
	lease.Kept
	sent  time.Duration // when the command was first sent, by the boot clock
	doubt lease.Code    // why the command failed; then the other fields are not set
}

// newRenewedLease returns the lease of a command, to be renewed for a waiting request or a hold.
func newRenewedLease(c *lease.Command, hold bool, ttl time.Duration, onResult func(renewal),
	describe func() Keeping) *renewedLease {
	r := lease.Renewal{Space: c.Space, Name: c.Name, Lease: c.Lease, Attempt: c.Attempt, Hold: hold}
	return &renewedLease{renewal: r, names: c.Names(), every: renewEvery(ttl, hold), onResult: onResult, describe: describe}
}

// add renews a lease every third of its TTL, until remove is called.
func (r *renewer) add(l *renewedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.due = time.Now().Add(l.every)
	r.all[l] = struct{}{}
	if !r.running {
		r.running = r.service.cfg.Go(r.run)
	}
}

// renewEvery returns a third of the TTL, so that two tries may fail. The lease of a hold that waits
// has the TTL of a waiter.
func renewEvery(ttl time.Duration, hold bool) time.Duration {
	if hold {
		return min(ttl/3, lease.WaitingTTL/3, maxRenewInterval)
	}
	return min(ttl, lease.WaitingTTL) / 3
}

// granted renews the lease of a hold at the interval of its own TTL from now on, because the hold
// no longer waits. The next check begins to watch it: most locks are held for less time than that.
func (r *renewer) granted(l *renewedLease, ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.every = min(ttl/3, maxRenewInterval)
	l.due, l.watchAt = time.Now().Add(l.every), time.Now()
}

// watched records that a lease is watched.
func (r *renewer) watched(l *renewedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.watchAt = time.Time{}
}

// hurry renews a lease at once, because it may have changed.
func (r *renewer) hurry(l *renewedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l.due, l.changed = time.Time{}, true
	r.hurried.Notify()
}

func (r *renewer) remove(l *renewedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, l)
}

// run renews leases until there are none, or until the node closes.
func (r *renewer) run() {
	ctx := r.service.ctx
	ticker := time.NewTicker(renewCheckEvery)
	defer ticker.Stop()
	for !r.mayEnd() {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-r.hurried:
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

// mayEnd reports whether run has nothing to do. The next lease then starts it again.
func (r *renewer) mayEnd() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = len(r.all) > 0
	return !r.running
}

// takeDue returns the leases that are due before the next check, and sets when they are due again.
// unwatched are the leases whose watch is due.
func (r *renewer) takeDue(now time.Time) (due, unwatched []*renewedLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.all {
		if l.due.Before(now.Add(renewCheckEvery)) {
			due = append(due, l)
			l.due = now.Add(l.every)
		}
		if !l.watchAt.IsZero() && !now.Before(l.watchAt) {
			unwatched = append(unwatched, l)
			l.watchAt = time.Time{}
		}
	}
	return due, unwatched
}

// renew sends one batch and reports the results.
func (r *renewer) renew(ctx context.Context, batch []*renewedLease) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	c := lease.Command{Op: lease.OpKeepAlive, Renewals: make([]lease.Renewal, len(batch))}
	for i, l := range batch {
		c.Renewals[i] = l.renewal
	}
	out, _, err := r.service.submit(ctx, submission{command: c, retryOverload: true})
	if err == nil && len(out.Kept) != len(batch) {
		err = errors.New("an answer that does not fit the question")
	}
	if err != nil {
		r.service.cfg.Log.Warn("could not renew leases that this sidecar keeps; trying again", "leases", len(batch), "err",
			err)
	}
	r.schedule(batch, err == nil)
	for i, l := range batch {
		switch {
		case l.onResult == nil:
		case err != nil:
			l.onResult(renewal{doubt: doubtOf(err)})
		default:
			l.onResult(renewal{Kept: out.Kept[i], sent: out.sent})
		}
	}
}

// doubtOf returns the code that a holder receives while its lease cannot be renewed. An unknown
// outcome counts as no quorum, because the renewal was not confirmed.
func doubtOf(err error) lease.Code {
	var made *replica.Error
	if errors.As(err, &made) && made.Code != replica.OutcomeUnknown {
		return made.Code
	}
	return replica.NoQuorum
}

// schedule makes leases that could not be renewed due at once. The next check begins another watch for each lease
// that was renewed and whose last watch has ended. Without a Raft leader, each watch would end at once.
func (r *renewer) schedule(batch []*renewedLease, renewed bool) {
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

// leases returns all leases. Call their describe functions without the lock of the renewer, because
// a hold may lock the renewer while it is locked itself.
func (r *renewer) leases() []*renewedLease {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.all))
}
