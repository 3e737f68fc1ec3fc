package replica

import (
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Clock is the only time source that leases depend on. Only the difference between two readings on the same machine
// is meaningful, and it is accurate to within 0.1%.
type Clock interface {
	// Monotonic returns a reading that excludes time spent suspended and, where the system supports it, is not slewed
	// by NTP. The leader derives cluster time from it, so it must never run fast.
	Monotonic() time.Duration
	// Boot is like Monotonic but includes time spent suspended. Safe deadlines depend on it, so it must never run
	// slow.
	Boot() time.Duration
}

// leaderClock generates cluster time for one term of one leader. It is safe for concurrent use.
type leaderClock struct {
	clock  Clock
	mu     sync.Mutex
	offset time.Duration // cluster time minus clock.Monotonic()
	last   lease.Time
}

// newLeaderClock returns a clock that starts at now. The caller must have waited for a barrier in the current term.
func newLeaderClock(c Clock, now lease.Time) *leaderClock {
	return &leaderClock{clock: c, last: now, offset: time.Duration(now) - c.Monotonic()}
}

// stamp advances cluster time and returns it. Call it after a batch has been closed, never before.
//
// The result is at most maxClockStep later than the previous one. A longer gap means that the leader was stalled, and
// renewals may still be waiting in its sockets, so cluster time skips the excess.
func (s *leaderClock) stamp() lease.Time {
	at := s.clock.Monotonic()
	s.mu.Lock()
	defer s.mu.Unlock()
	now := lease.Time(s.offset + at)
	if limit := s.last.Add(maxClockStep); now > limit {
		s.offset -= now.Sub(limit)
		now = limit
	}
	s.last = max(s.last, now)
	return s.last
}

// catchUp advances cluster time by all the time that has passed since the last stamp, ignoring maxClockStep. That
// limit only protects leases, so the caller must ensure that there are no leases and that no entry is in flight.
func (s *leaderClock) catchUp() {
	at := s.clock.Monotonic()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = max(s.last, lease.Time(s.offset+at))
}

// until returns how long cluster time takes to reach t, assuming that catchUp is called at that point.
func (s *leaderClock) until(t lease.Time) time.Duration {
	at := s.clock.Monotonic()
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, t.Sub(lease.Time(s.offset+at)))
}

// peek returns the time that stamp would return, without advancing the clock. Reads must not advance it, because they
// continue while the leader's disk is stalled, whereas renewals are blocked.
func (s *leaderClock) peek() lease.Time {
	at := s.clock.Monotonic()
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.last, min(lease.Time(s.offset+at), s.last.Add(maxClockStep)))
}

// lastLeaderTime is the cluster time most recently received from a leader. If this member becomes the leader, cluster
// time continues from that value, because the last log entry can be seconds old.
//
// A deposed leader's time must be ignored: its successor's clock can be behind, so leases renewed under the successor
// would expire early. A successor that has changed anything has also sent a request to every member that stores the
// change. The time from the latest term therefore wins, even if it is lower. After a restart, the log can contain
// changes from a leader that never contacted this process, so term is initialized from disk.
type lastLeaderTime struct {
	mu   sync.Mutex
	term uint64
	now  lease.Time
}

// record stores the cluster time received from the leader of term, unless a later one is known.
func (h *lastLeaderTime) record(term uint64, now lease.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term > h.term || term == h.term && now > h.now {
		h.term, h.now = term, now
	}
}

// startLeading returns the cluster time from which this member leads in term. After the first call, times from
// earlier terms are ignored even if they arrive late: this leader's requests carry the result, so its own clock must
// not start from a lower value. leads is false if this member has already seen a leader of a later term.
func (h *lastLeaderTime) startLeading(term uint64) (now lease.Time, leads bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.term = max(h.term, term)
	return h.now, h.term == term
}

func (h *lastLeaderTime) get() lease.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now
}

// ClusterTime returns the latest cluster time known to this node, or 0 on a proxy. On a follower, it is the time
// carried by the leader's last request.
func (r *Replica) ClusterTime() lease.Time {
	m := r.Instance()
	if m == nil {
		return 0
	}
	if l := r.activeTerm.Load(); l != nil && l.Instance == m {
		return l.leaderClock.peek()
	}
	return m.leaderTime.get()
}
