package replica

import (
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Clock is the only source of time that leases depend on. Only the difference of two readings on
// one machine has a meaning. It is right within 0.1 %.
type Clock interface {
	// Steady does not count suspended time. Where the system has such a clock, NTP does not slew it.
	// The Raft leader stamps cluster time with it, so it must never run fast.
	Steady() time.Duration
	// Boot also counts suspended time. Otherwise it is like Steady. Safe deadlines depend on it, so
	// it must never run slow.
	Boot() time.Duration
}

// stamper makes cluster time for one term of one Raft leader. It is safe for concurrent use.
type stamper struct {
	clock Clock
	mu    sync.Mutex
	ahead time.Duration // cluster time less that of the clock
	last  lease.Time
}

// newStamper returns a stamper that starts at now. The caller has waited for a barrier in the term.
func newStamper(c Clock, now lease.Time) *stamper {
	return &stamper{clock: c, last: now, ahead: time.Duration(now) - c.Steady()}
}

// stamp returns cluster time. Call it after a batch has been closed, not before. It is at most
// maxLeap after the last call. If more time has passed, this leader was stalled. Cluster
// time then continues from the bound, because renewals may still wait in the leader's sockets.
func (s *stamper) stamp() lease.Time {
	at := s.clock.Steady()
	s.mu.Lock()
	defer s.mu.Unlock()
	now := lease.Time(s.ahead + at)
	if limit := s.last.Add(maxLeap); now > limit {
		s.ahead -= now.Sub(limit)
		now = limit
	}
	s.last = max(s.last, now)
	return s.last
}

// catchUp lets cluster time advance by all the time since the last stamp, however long that is. maxLeap only
// protects leases, so the caller must know that there are none and that no entry is in flight.
func (s *stamper) catchUp() {
	at := s.clock.Steady()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = max(s.last, lease.Time(s.ahead+at))
}

// until returns how long it takes for cluster time to reach t, if catchUp is called then.
func (s *stamper) until(t lease.Time) time.Duration {
	at := s.clock.Steady()
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, t.Sub(lease.Time(s.ahead+at)))
}

// peek returns the time that stamp would return. It does not count as a look at the clock: while
// this leader's disk is stalled, reads go on, and renewals wait.
func (s *stamper) peek() lease.Time {
	at := s.clock.Steady()
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.last, min(lease.Time(s.ahead+at), s.last.Add(maxLeap)))
}

// heardTime is the cluster time of the last Raft leader that sent a request to this member. If the
// member becomes leader itself, cluster time continues from there: the last log entry can be
// seconds old.
//
// The time of a deposed leader must not count. The clock of its successor can be behind it, and
// leases that were renewed since would expire early. A successor that has changed anything has also
// sent a request to every member with the change. So the time of the latest term counts, even if it
// is lower. After a restart, the log can have changes of a leader that this process has not heard.
// So the first term is that on disk.
type heardTime struct {
	mu   sync.Mutex
	term uint64
	now  lease.Time
}

// note records the cluster time of a term.
func (h *heardTime) note(term uint64, now lease.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term > h.term || term == h.term && now > h.now {
		h.term, h.now = term, now
	}
}

// lead returns the cluster time with which this member leads in a term. From the first call on, the
// time of an earlier term does not count any more, even if it arrives later: the requests of this
// leader carry the result, so its own clock must not start from less. lead returns false if this
// member has heard a later leader.
func (h *heardTime) lead(term uint64) (now lease.Time, leads bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.term = max(h.term, term)
	return h.now, h.term == term
}

func (h *heardTime) get() lease.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now
}

// ClusterTime returns the latest cluster time that this node knows; 0 if it is an agent. Of a
// follower, it is that of the Raft leader's last request.
func (r *Replica) ClusterTime() lease.Time {
	m := r.Member()
	if m == nil {
		return 0
	}
	if l := r.leadership.Load(); l != nil && l.Member == m {
		return l.stamps.peek()
	}
	return m.heard.get()
}
