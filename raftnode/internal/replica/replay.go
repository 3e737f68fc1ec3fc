package replica

import (
	"context"
	"sync"
	"time"
)

// After a restart, a member has its log but must still apply it, which can take seconds. Raft elections only consider
// the log, and a new leader cannot serve until it has applied all of it. A member that is replaying therefore does
// not report ready, campaigns last, is never chosen as the target of a leadership transfer, and transfers leadership
// away if it is elected anyway.

// commitIndexTimeout is how long a member waits for the commit index after the leader's first response.
const commitIndexTimeout = 3 * time.Second

// Replaying reports whether the log that this member started with contains commands that may be committed but have
// not been applied yet. It returns false on a proxy.
func (r *Replica) Replaying() bool {
	m := r.Instance()
	if m == nil || r.Leading() != nil {
		return false
	}
	if _, caughtUp := m.staleness.recordApplied(r.Applied()); caughtUp {
		return false
	}
	target := m.startIndex
	if leaderApplied, _, reported := m.staleness.target(); reported {
		target = min(target, leaderApplied) // the rest may never be committed
	}
	return m.gaps.advance(r.Applied(), target) < target
}

// CatchingUp reports whether this member has committed entries to apply, or should expect some. It returns false on a
// proxy. relayed means that the member has no direct connection to the leader, and so will not receive entries.
//
// A member that Raft traffic cannot reach never learns the commit index, so it stops waiting commitIndexTimeout after
// the leader's first response.
func (r *Replica) CatchingUp(relayed bool) bool {
	m := r.Instance()
	switch {
	case m == nil, !r.LastCaughtUp().IsZero():
		return false
	case m.Applied() < m.Committed():
		return true
	case relayed:
		return false
	}
	_, since, reported := m.staleness.target()
	return !reported || r.cfg.Clock.Boot()-since <= r.port.WithRTT(commitIndexTimeout)
}

// yieldWhileReplaying transfers leadership if this new leader is still applying committed entries after an
// election timeout, and another voter could serve. The returned function stops it.
func (r *Replica) yieldWhileReplaying(ctx context.Context, m *Instance) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		ticker := time.NewTicker(r.cfg.Timing.Election)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			c, _ := m.Configuration()
			if applied, committed := m.Applied(), m.Committed(); applied < committed && r.hooks.TransferTarget(c) != "" {
				r.cfg.Log.Info("transferring leadership while the log is being applied",
					"applied_index", applied, "commit_index", committed)
				r.TransferLeadership(ctx)
			}
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}
