package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// stalenessTracker determines how stale this replica is. The leader reports its applied index from time to time.
// Once this replica has applied up to that index, it is known to be at least as current as the leader was at the
// time of the report. All times are readings of the boot clock, which includes time spent suspended.
type stalenessTracker struct {
	mu                  sync.Mutex
	hasCaughtUp         bool // false until the replica first catches up after raft has started
	caughtUpAt          time.Duration
	leaderReportAt      time.Duration // time at which the leader's latest report was valid
	leaderAppliedIndex  uint64        // the leader's applied index in that report
	firstLeaderReportAt time.Duration // time of the leader's first report
}

// recordApplied records this replica's applied index, and returns the last time at which the replica was caught up
// with the leader. known is false if it has not caught up yet.
func (t *stalenessTracker) recordApplied(applied uint64) (at time.Duration, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leaderReportAt != 0 && applied >= t.leaderAppliedIndex {
		t.setCaughtUpAtLocked(t.leaderReportAt)
	}
	return t.caughtUpAt, t.hasCaughtUp
}

// recordLeadership records that this node was the leader, and therefore caught up, until the given time.
func (t *stalenessTracker) recordLeadership(until time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setCaughtUpAtLocked(until)
}

// setCaughtUpAtLocked sets caughtUpAt unless a later time is already known. t.mu must be held.
func (t *stalenessTracker) setCaughtUpAtLocked(at time.Duration) {
	if !t.hasCaughtUp || at > t.caughtUpAt {
		t.hasCaughtUp = true
		t.caughtUpAt = at
	}
}

// recordLeaderReport records the leader's report that it had applied the log up to the given index at the given time.
func (t *stalenessTracker) recordLeaderReport(at time.Duration, leaderApplied uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leaderReportAt == 0 {
		t.firstLeaderReportAt = at
	}
	if t.leaderReportAt == 0 || at > t.leaderReportAt {
		t.leaderReportAt = at
		t.leaderAppliedIndex = leaderApplied
	}
}

// leaderReport returns the applied index that the leader most recently reported. since is the time of the first report
// that this node received. ok is false if no leader has reported yet.
func (t *stalenessTracker) leaderReport() (applied uint64, since time.Duration, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leaderAppliedIndex, t.firstLeaderReportAt, t.leaderReportAt != 0
}

// hasSeenServingLeader reports whether any leader, including this node, is known to have served requests since raft
// started. A leader sends no reports before it has initialized its term.
func (t *stalenessTracker) hasSeenServingLeader() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hasCaughtUp || t.leaderReportAt != 0
}

// fromBootTime converts a boot clock reading to a time.Time.
func (r *Replica) fromBootTime(boot time.Duration) time.Time {
	return time.Now().Add(boot - r.cfg.Clock.SinceBoot())
}

// LastCaughtUp returns the last time at which this replica had applied all committed entries. It returns the zero
// time on a proxy, or if the replica has not caught up since raft started.
func (r *Replica) LastCaughtUp() time.Time {
	if r.ActiveLeaderTerm() != nil {
		return r.LastQuorumContact()
	}
	inst := r.Instance() // read before the applied index, which a restart of raft resets
	if inst == nil {
		return time.Time{}
	}
	at, known := inst.staleness.recordApplied(r.LastCommandIndex())
	if !known {
		return time.Time{}
	}
	return r.fromBootTime(at)
}

// RecordLeaderProgress records that at the given boot clock time, the leader was still leading and had applied the
// log up to the given index.
func (r *Replica) RecordLeaderProgress(at time.Duration, applied uint64) {
	if inst := r.Instance(); inst != nil {
		inst.staleness.recordApplied(r.LastCommandIndex())
		inst.staleness.recordLeaderReport(at, applied)
		inst.staleness.recordApplied(r.LastCommandIndex())
	}
}

// LastQuorumContact returns the last time at which a quorum of voters is known to have followed this leader, or the
// zero time if there is none.
func (r *Replica) LastQuorumContact() time.Time {
	if at, known := r.lastQuorumContact(); known {
		return r.fromBootTime(at)
	}
	return time.Time{}
}

// lastQuorumContact is like LastQuorumContact but returns a boot clock reading.
func (r *Replica) lastQuorumContact() (at time.Duration, known bool) {
	inst := r.Instance()
	if inst == nil {
		return 0, false
	}
	var contacts []time.Duration
	voters := 0
	c, _ := inst.Configuration()
	for _, s := range c.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == r.cfg.ID {
			contacts = append(contacts, r.cfg.Clock.SinceBoot())
		} else if at, ok := r.contacts.get(s.ID); ok {
			contacts = append(contacts, at)
		}
	}
	quorum := voters/2 + 1
	if len(contacts) < quorum {
		return 0, false
	}
	slices.Sort(contacts)
	return contacts[len(contacts)-quorum], true
}
