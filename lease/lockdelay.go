package lease

import "math"

// When a Consul session expires, its locks stay blocked for a further period, the lock-delay. To emulate this, the
// lease behind the session outlives the session by that period (docs/adr/0017).
//
// The session's ephemeral lock values must disappear as soon as the session expires. The start of the lock-delay is
// therefore a deadline of its own, at which a log entry deletes them. If each node merely hid the values according to
// its own clock, writers and readers could disagree on whether a value exists.

// lockDelayStartClaimID is a reserved claim ID. A deadline with this ID marks the start of a lock-delay rather than the
// expiry of a claim.
const lockDelayStartClaimID = math.MaxUint64

// lockDelayStart returns the deadline at which the lease's lock-delay starts.
func (r *leaseRecord) lockDelayStart() deadline {
	return deadline{at: r.deadline.Add(-r.lockDelay), lease: r.id, claimID: lockDelayStartClaimID}
}

// inLockDelay reports whether the lock-delay of a live lease has started.
func (s *stateReader) inLockDelay(r *leaseRecord) bool {
	return r.lockDelay > 0 && r.lockDelayStart().at <= s.clock
}

// startLockDelay runs when the lock-delay of a lease starts. It deletes the ephemeral values of the locks that the
// lease holds.
func (s *admissionController) startLockDelay(r *leaseRecord) {
	s.deadlines.Delete(r.lockDelayStart())
	for id := range r.claims.all() {
		cl, _ := s.claims.Get(id)
		s.deleteEphemeralValue(&cl)
	}
}

// clearDeadlines removes the deadlines of a lease.
func (s *stateWriter) clearDeadlines(r *leaseRecord) {
	s.deadlines.Delete(deadline{at: r.deadline, lease: r.id})
	if r.lockDelay > 0 {
		s.deadlines.Delete(r.lockDelayStart())
	}
}
