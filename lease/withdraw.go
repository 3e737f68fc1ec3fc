package lease

import (
	"hash/crc32"
	"math"
	"slices"
)

// AttemptThrough returns the ID of an attempt, made from a random number. Its upper half is a hash
// of the sidecar's name.
func AttemptThrough(sidecar string, random uint64) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(sidecar)))<<32 | random&math.MaxUint32
}

// callerAttempt is one request of a caller for a place. It exists until it is withdrawn.
type callerAttempt struct {
	id   uint64 // random
	told bool   // an answer to it may have said that the lease holds
	left bool   // its sidecar has closed the connection, and the client may resume the hold
}

func (p *place) find(id uint64) int {
	return slices.IndexFunc(p.attempts, func(a callerAttempt) bool { return a.id == id })
}

// attach adds an attempt to a place. holds is true if the answer reports a grant. An attempt
// without an ID is never withdrawn, so the place itself records the report.
//
// The place is given up when its set of attempts is empty, and not when the newest attempt ends.
// The log may order a caller's second attempt before its first.
func (p *place) attach(id uint64, holds bool) {
	if id == 0 || p.find(id) >= 0 {
		p.tell(id, holds)
		return
	}
	if len(p.attempts) >= MaxAttempts {
		p.told = p.told || p.attempts[0].told
		p.attempts = p.attempts[1:]
	}
	p.attempts = append(p.attempts[:len(p.attempts):len(p.attempts)], callerAttempt{id: id, told: holds})
}

// tell records that an answer reports a grant. If the attempt is not attached, the place itself
// records that.
func (p *place) tell(id uint64, holds bool) {
	switch i := p.find(id); {
	case holds && i >= 0:
		p.attempts[i].told = true
	case holds:
		p.told = true
	}
}

// toldTo reports whether the grant was reported to an attempt, or to the place itself if that has no
// such attempt.
func (p *place) toldTo(id uint64) bool {
	if i := p.find(id); i >= 0 {
		return p.attempts[i].told
	}
	return p.told
}

// heard reports whether any caller may have been told of the grant and may rely on it.
func (p *place) heard() bool {
	return p.told || slices.ContainsFunc(p.attempts, func(a callerAttempt) bool { return a.told })
}

// lastsUntil returns the time at which the place ends if nobody renews it. r is its lease.
func (p *place) lastsUntil(r *record) Time {
	if p.until > 0 {
		return min(p.until, r.deadline)
	}
	return r.deadline
}

// An attempt to acquire ends in one of three ways, and each is an operation:
//
//	endWait     the wait is over; the caller is connected and gets the answer
//	disconnect  the caller has disconnected
//	detach      the sidecar has closed the connection; the caller may resume its hold
//
// Only disconnect can undo a grant, because only then the sidecar knows whether the caller was told
// of it. While a wait ends, a renewal can learn of the grant and tell the caller.

// endWait ends a caller's attempt to acquire, with all its earlier attempts. If the lease holds the
// name by now, the caller gets the grant. WaitTimeout means that the lease has left the queue. A
// result with the standing Waiting means that the place belongs to a later attempt of the caller.
func (s *commands) endWait(c *Command) Result {
	r, p, refused, found := s.attempted(c)
	i := p.find(c.Attempt)
	switch {
	case !found:
		return refused
	case i >= 0 && p.standing() == Holding:
		return s.attend(c, r, p)
	case i < 0 || i+1 < len(p.attempts):
		p.attempts = p.attempts[i+1:]
		s.places.Set(p.id, p)
		return Result{Lease: r.id, Standing: Waiting}
	}
	k, nameIndex := s.blocking(s.boundTo(&p))
	s.giveUp(r, p, WaitOver)
	refused = s.refusal(k, nameIndex)
	refused.Code = WaitTimeout
	return refused
}

// attempted returns the lease and the place that an attempt was for. If the lease has no such place,
// it returns the refusal.
func (s *commands) attempted(c *Command) (r record, p place, refused Result, found bool) {
	r, alive := s.lease(c.Lease)
	if !alive {
		return r, p, s.over(&r.end), false
	}
	if p, found = s.placeAt(&r, nameKey{c.Space, c.Name}); !found {
		refused = s.elsewhere(&r, c)
	}
	return r, p, refused, found
}

// disconnect ends the attempt of a caller that has disconnected. If no other caller may rely on the
// place, the lease gives it up. If the caller was not told of the grant, that is as if the request
// had never been made.
func (s *commands) disconnect(c *Command) Result {
	r, p, refused, _ := s.attempted(c)
	i := p.find(c.Attempt)
	if i < 0 {
		if !c.Told {
			s.disown(c)
		}
		return refused
	}
	holding := p.standing() == Holding
	earlier := slices.DeleteFunc(p.attempts[:i], func(a callerAttempt) bool {
		return a.left && c.Told || c.replaces(a.id, holding) // a client that was told has resumed the hold
	})
	p.attempts = append(earlier, p.attempts[i+1:]...)
	others := len(p.attempts) > 0 || holding && !c.Told && p.told
	p.told = p.told || holding && c.Told
	s.places.Set(p.id, p)
	switch {
	case others:
		s.unclaim(&r, &p)
	case holding && c.Told && !r.explicit:
		s.endLease(r, Disconnected, "")
	default:
		s.giveUp(r, p, Disconnected)
	}
	return Result{}
}

// replaces reports whether a caller that has disconnected also ends an attempt that precedes its own
// in the log.
func (c *Command) replaces(earlier uint64, holding bool) bool {
	switch {
	case !c.Latest: // the attempt that precedes in the log may be a later one of the caller
		return false
	case holding && !c.Told: // the earlier attempt may have been told of the grant
		return false
	}
	// Attempts through the same sidecar end, because a sidecar that has crashed since never
	// withdraws them. An attempt through another sidecar may still be in use.
	return earlier>>32 == c.Attempt>>32
}

// giveUp removes a place, and an implicit lease with it, as if it had never been made.
func (s *commands) giveUp(r record, p place, reason EndReason) {
	for _, q := range s.boundTo(&p) {
		s.leavePlace(&r, q, reason, "")
	}
	if !r.explicit {
		s.dropLease(&r)
	}
}

// detach ends an attempt whose connection the sidecar has closed. The caller may resume: a waiter
// keeps its turn, and a holder that was told of its grant relies on it until it resumes the hold.
func (s *commands) detach(c *Command) Result {
	r, p, refused, _ := s.attempted(c)
	i := p.find(c.Attempt)
	if i < 0 {
		return refused
	}
	left := p.attempts[i]
	p.attempts = slices.Delete(p.attempts, i, i+1)
	if left.told { // only an attempt after it resumes the hold
		left.left = true
		p.attempts = append(p.attempts, left)
	}
	s.places.Set(p.id, p)
	s.unclaim(&r, &p)
	return Result{}
}

// unclaim shortens the time of a grant that no caller was told of to the TTL of a waiter. A caller
// that still waits claims the grant at once.
func (s *commands) unclaim(r *record, p *place) {
	switch d := termOf(r, p.space, false); {
	case p.standing() != Holding:
	case r.explicit && p.heard() == (p.until > 0): // otherwise the place has the right deadline
		s.keepPlace(r, p)
	case !r.explicit && !p.heard() && r.deadline.Sub(s.clock) > d:
		s.prolong(r, d)
	}
}

// disown detaches an attempt from the place of an ended grant. It frees all places of the grant if no
// caller was told of it. This is needed because a client that gives up may release the lease before its
// sidecar notices the disconnect.
func (s *commands) disown(c *Command) {
	p, found := s.former(c)
	i := p.find(c.Attempt)
	if !found || i < 0 {
		return
	}
	p.attempts = slices.Delete(p.attempts, i, i+1)
	s.places.Set(p.id, p)
	if !p.heard() {
		s.freeWith(&p)
	}
}
