package lease

import "math"

// A Consul session expires before its lease does, and its locks stay blocked in between (docs/adr/0017). The start of
// this lock-delay is a separate deadline, so that the session's ephemeral values are deleted by a log entry. If each
// node merely hid them according to its own clock, writers and readers could disagree on whether a value exists.

// lockDelayMarker is the claim field of a deadline that starts a lock-delay. No claim has this serial number.
const lockDelayMarker = math.MaxUint64

// lockDelayStart returns the deadline at which the lease's lock-delay starts.
func (r *leaseRecord) lockDelayStart() deadline {
	return deadline{at: r.deadline.Add(-r.lockDelay), lease: r.id, claim: lockDelayMarker}
}

// inLockDelay reports whether the lock-delay of a live lease has started.
func (s *reader) inLockDelay(r *leaseRecord) bool {
	return r.lockDelay > 0 && r.lockDelayStart().at <= s.clock
}

// startLockDelay deletes the ephemeral values of a lease's grants.
func (s *admission) startLockDelay(r *leaseRecord) {
	s.deadlines.Delete(r.lockDelayStart())
	for id := range r.claims.all() {
		cl, _ := s.claims.Get(id)
		s.deleteEphemeralValue(&cl)
	}
}

// clearDeadlines removes the deadlines of a lease.
func (s *writer) clearDeadlines(r *leaseRecord) {
	s.deadlines.Delete(deadline{at: r.deadline, lease: r.id})
	if r.lockDelay > 0 {
		s.deadlines.Delete(r.lockDelayStart())
	}
}
