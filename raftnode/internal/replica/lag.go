package replica

import (
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// lagSampleTTL is how long a replica counts as lagging after a late entry, if no other entry follows.
const lagSampleTTL = 5 * time.Second

// lagDetector decides whether a follower fails to keep up with the log. It checks the age of the entries that it
// applies, in cluster time. Heartbeats carry that time, so it is current even if the entries are not.
//
// A follower that receives no entries does not count as lagging, because more CPU time would not help it.
type lagDetector struct {
	maxAge       time.Duration
	laggingUntil atomic.Int64      // a boot clock reading, or 0
	startedAt    lease.ClusterTime // when this process applied its first entry; used only by the FSM goroutine
}

// entryAge returns how long an entry has waited for this process. The log that a node replays after a restart is old,
// but that does not mean that the node is too slow.
func (d *lagDetector) entryAge(proposedAt, now lease.ClusterTime) time.Duration {
	if d.startedAt == 0 {
		d.startedAt = now
	}
	return now.Sub(max(proposedAt, d.startedAt))
}

// recordEntry records the age of an entry that was just applied. Lag starts above maxAge and clears at half of it.
func (d *lagDetector) recordEntry(age, now time.Duration) {
	if age > d.maxAge {
		d.laggingUntil.Store(int64(now + lagSampleTTL))
	} else if age <= d.maxAge/2 {
		d.laggingUntil.Store(0)
	}
}

func (d *lagDetector) isLagging(bootClock func() time.Duration) bool {
	until := time.Duration(d.laggingUntil.Load())
	return until != 0 && bootClock() < until
}

// IsLagging reports whether this node is a follower that applies entries long after the leader proposed them. It
// never blocks.
func (r *Replica) IsLagging() bool {
	return r.lag.isLagging(r.bootClock) && r.ActiveLeaderTerm() == nil
}
