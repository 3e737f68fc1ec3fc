package lease

import "math"

// A Consul session expires before its lease does, and its locks stay closed in between (docs/adr/0017). The start
// of that lock delay is a deadline of its own, so that the session's ephemeral values are deleted by a log entry.
// If sidecars only hid them, each by its own clock, writers and readers could disagree on whether a value exists.

// lockDelayMarker is the place of a deadline that starts a lock delay. No place has this serial number.
const lockDelayMarker = math.MaxUint64

// lockDelayStart returns the deadline at which the lock delay of a lease begins.
func (r *record) lockDelayStart() deadline {
	return deadline{at: r.deadline.Add(-r.lockDelay), lease: r.id, place: lockDelayMarker}
}

// inLockDelay reports whether the lock delay of a live lease has begun.
func (s *view) inLockDelay(r *record) bool {
	return r.lockDelay > 0 && r.lockDelayStart().at <= s.clock
}

// beginLockDelay deletes the values that end with the grants of a lease.
func (s *admission) beginLockDelay(r *record) {
	s.deadlines.Delete(r.lockDelayStart())
	for id := range r.places.all() {
		p, _ := s.places.Get(id)
		s.endValue(&p)
	}
}

// clearDeadlines removes the deadlines of a lease.
func (s *records) clearDeadlines(r *record) {
	s.deadlines.Delete(deadline{at: r.deadline, lease: r.id})
	if r.lockDelay > 0 {
		s.deadlines.Delete(r.lockDelayStart())
	}
}
