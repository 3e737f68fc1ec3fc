package replica

import (
	"context"
	"sync"
	"time"
)

// After a restart, a member has its log but must still apply it, which can take seconds. Raft elects by the
// log alone, and a new leader serves nothing until it has applied all of it. A member that is replaying
// therefore does not report ready, campaigns last, is not chosen as a successor, and hands over leadership
// if it is elected anyway.

// commitIndexTimeout is how long a member waits for the commit index after the leader's first response.
const commitIndexTimeout = 3 * time.Second

// Replaying reports whether the log with which this member started has commands that may be committed, and that
// it has not applied yet. It returns false on an agent.
func (r *Replica) Replaying() bool {
	m := r.Member()
	if m == nil || r.Leading() != nil {
		return false
	}
	if _, caughtUp := m.fresh.reached(r.Applied()); caughtUp {
		return false
	}
	target := m.startIndex
	if leaderApplied, _, heard := m.fresh.target(); heard {
		target = min(target, leaderApplied) // the rest may never be committed
	}
	return m.gaps.advance(r.Applied(), target) < target
}

// CatchingUp reports whether this member has committed entries to apply, or must expect some. It returns false on an
// agent. relayed says that it has no direct connection to the leader, and so will receive no entries.
//
// A member that Raft's traffic does not reach never learns the commit index, so it stops waiting for that
// commitIndexTimeout after it first heard from the leader.
func (r *Replica) CatchingUp(relayed bool) bool {
	m := r.Member()
	switch {
	case m == nil, !r.FreshAt().IsZero():
		return false
	case m.Applied() < m.Committed():
		return true
	case relayed:
		return false
	}
	_, since, heard := m.fresh.target()
	return !heard || r.cfg.Clock.Boot()-since <= r.port.Within(commitIndexTimeout)
}

// yieldWhileReplaying transfers leadership if this new leader is still applying committed entries after an
// election timeout, and another voter could serve. The returned function stops it.
func (r *Replica) yieldWhileReplaying(ctx context.Context, m *Member) (stop func()) {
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
			if applied, committed := m.Applied(), m.Committed(); applied < committed && r.group.Successor(c) != "" {
				r.cfg.Log.Info("transferring leadership while the log is being applied",
					"applied_index", applied, "commit_index", committed)
				r.HandOver(ctx)
			}
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}
