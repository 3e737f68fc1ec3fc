package lease

import (
	"hash/crc32"
	"math"
	"slices"
)

// NewAttemptID builds an attempt ID from a random number. The upper half of the ID is a hash of the sidecar's name.
func NewAttemptID(sidecar string, random uint64) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(sidecar)))<<32 | random&math.MaxUint32
}

// acquireAttempt is one acquire request attached to a claim. It remains attached until it is withdrawn.
type acquireAttempt struct {
	id       uint64 // random
	notified bool   // a response to this attempt may have reported the grant
	detached bool   // the sidecar closed the connection, and the client may resume the hold
}

func (cl *claim) attemptIndex(id uint64) int {
	return slices.IndexFunc(cl.attempts, func(a acquireAttempt) bool { return a.id == id })
}

// attach adds an attempt to a claim. granted is true if the response reports a grant. An attempt without an ID is
// never withdrawn, so its notification is recorded on the claim itself.
//
// The claim is abandoned when its set of attempts becomes empty, rather than when the newest attempt is withdrawn,
// because the log may order a caller's second attempt before its first.
func (cl *claim) attach(id uint64, granted bool) {
	if id == 0 || cl.attemptIndex(id) >= 0 {
		cl.markNotified(id, granted)
		return
	}
	if len(cl.attempts) >= MaxAttempts {
		cl.notified = cl.notified || cl.attempts[0].notified
		cl.attempts = cl.attempts[1:]
	}
	cl.attempts = append(cl.attempts[:len(cl.attempts):len(cl.attempts)], acquireAttempt{id: id, notified: granted})
}

// markNotified records that a response reports the grant, if granted is true. If the attempt is not attached, the
// notification is recorded on the claim itself.
func (cl *claim) markNotified(id uint64, granted bool) {
	switch i := cl.attemptIndex(id); {
	case granted && i >= 0:
		cl.attempts[i].notified = true
	case granted:
		cl.notified = true
	}
}

// wasNotified reports whether the grant was reported to the given attempt. If the attempt is not attached, it returns
// the claim's own notified flag.
func (cl *claim) wasNotified(id uint64) bool {
	if i := cl.attemptIndex(id); i >= 0 {
		return cl.attempts[i].notified
	}
	return cl.notified
}

// anyNotified reports whether any caller may have been notified of the grant and may therefore rely on it.
func (cl *claim) anyNotified() bool {
	return cl.notified || slices.ContainsFunc(cl.attempts, func(a acquireAttempt) bool { return a.notified })
}

// effectiveDeadline returns the time at which the claim expires unless it is renewed. r is its lease.
func (cl *claim) effectiveDeadline(r *leaseRecord) Time {
	if cl.expiresAt > 0 {
		return min(cl.expiresAt, r.deadline)
	}
	return r.deadline
}

// An acquire attempt is withdrawn by one of three operations:
//
//	endWait     the wait timed out; the caller is connected and receives the response
//	disconnect  the caller has disconnected
//	detach      the sidecar has closed the connection; the caller may resume its hold
//
// Only disconnect can undo a grant, because only then does the sidecar know whether the caller was notified of it.
// While a wait is timing out, a concurrent renewal can observe the grant and notify the caller.

// endWait withdraws a caller's attempt along with all its earlier attempts. If the lease has been granted the
// resource in the meantime, the caller receives the grant. The code WaitTimeout means that the lease was dequeued. A
// result with the state Waiting means that the claim now belongs to a later attempt by the caller.
func (s *applier) endWait(c *Command) Result {
	r, cl, rejected, found := s.lookupAttempt(c)
	i := cl.attemptIndex(c.Attempt)
	switch {
	case !found:
		return rejected
	case i >= 0 && cl.state() == Holding:
		return s.attachAndRenew(c, r, cl)
	case i < 0 || i+1 < len(cl.attempts):
		cl.attempts = cl.attempts[i+1:]
		s.claims.Set(cl.id, cl)
		return Result{Lease: r.id, State: Waiting}
	}
	k, nameIndex := s.blockingResource(s.siblings(&cl))
	s.abandonClaim(r, cl, WaitTimedOut)
	rejected = s.lockHeldResult(k, nameIndex)
	rejected.Code = WaitTimeout
	return rejected
}

// lookupAttempt returns the lease and the claim that an attempt targets, or a rejection if the lease has no such
// claim.
func (s *applier) lookupAttempt(c *Command) (r leaseRecord, cl claim, rejected Result, found bool) {
	r, alive := s.lease(c.Lease)
	if !alive {
		return r, cl, s.leaseEndedResult(&r.end), false
	}
	if cl, found = s.findClaim(&r, resourceKey{c.Space, c.Name}); !found {
		rejected = s.notHolderResult(&r, c)
	}
	return r, cl, rejected, found
}

// disconnect withdraws the attempt of a caller that has disconnected. The claim is removed unless another caller may
// rely on it. If the caller was not notified of the grant, the effect is as if the request had never been made.
func (s *applier) disconnect(c *Command) Result {
	r, cl, rejected, _ := s.lookupAttempt(c)
	i := cl.attemptIndex(c.Attempt)
	if i < 0 {
		if !c.GrantDelivered {
			s.detachFromRevoked(c)
		}
		return rejected
	}
	holding := cl.state() == Holding
	earlier := slices.DeleteFunc(cl.attempts[:i], func(a acquireAttempt) bool {
		return a.detached && c.GrantDelivered || c.supersedes(a.id, holding) // a notified client has resumed the hold
	})
	cl.attempts = append(earlier, cl.attempts[i+1:]...)
	stillNeeded := len(cl.attempts) > 0 || holding && !c.GrantDelivered && cl.notified
	cl.notified = cl.notified || holding && c.GrantDelivered
	s.claims.Set(cl.id, cl)
	switch {
	case stillNeeded:
		s.shortenUndeliveredGrant(&r, &cl)
	case holding && c.GrantDelivered && !r.explicit:
		s.endLease(r, Disconnected, "")
	default:
		s.abandonClaim(r, cl, Disconnected)
	}
	return Result{}
}

// supersedes reports whether a disconnect also withdraws an attempt that precedes its own in the log.
func (c *Command) supersedes(earlier uint64, holding bool) bool {
	switch {
	case !c.SupersedesEarlier: // the preceding attempt may actually be the caller's later one
		return false
	case holding && !c.GrantDelivered: // the earlier attempt may have been notified of the grant
		return false
	}
	// Withdraw attempts made through the same sidecar, because it would never withdraw them itself if it has crashed
	// since. An attempt through another sidecar may still be in use.
	return earlier>>32 == c.Attempt>>32
}

// abandonClaim removes a claim, and its lease if that is implicit, as if the request had never been made.
func (s *applier) abandonClaim(r leaseRecord, cl claim, reason EndReason) {
	for _, sibling := range s.siblings(&cl) {
		s.endClaim(&r, sibling, reason, "")
	}
	if !r.explicit {
		s.deleteLease(&r)
	}
}

// detach withdraws an attempt whose connection the sidecar has closed. The caller may resume: a waiter keeps its
// position in the queue, and a holder that was notified of its grant keeps relying on it until it resumes the hold.
func (s *applier) detach(c *Command) Result {
	r, cl, rejected, _ := s.lookupAttempt(c)
	i := cl.attemptIndex(c.Attempt)
	if i < 0 {
		return rejected
	}
	detached := cl.attempts[i]
	cl.attempts = slices.Delete(cl.attempts, i, i+1)
	if detached.notified { // move it to the end, so that only a later attempt resumes the hold
		detached.detached = true
		cl.attempts = append(cl.attempts, detached)
	}
	s.claims.Set(cl.id, cl)
	s.shortenUndeliveredGrant(&r, &cl)
	return Result{}
}

// shortenUndeliveredGrant reduces the lifetime of a grant that no caller was notified of to the TTL of a waiter. A
// caller that is still waiting picks up the grant immediately.
func (s *applier) shortenUndeliveredGrant(r *leaseRecord, cl *claim) {
	switch d := effectiveTTL(r, cl.space, false); {
	case cl.state() != Holding:
	case r.explicit && cl.anyNotified() == (cl.expiresAt > 0): // otherwise the claim already has the right deadline
		s.refreshClaim(r, cl)
	case !r.explicit && !cl.anyNotified() && r.deadline.Sub(s.clock) > d:
		s.extend(r, d)
	}
}

// detachFromRevoked removes an attempt from a revoked claim, and frees all claims of the grant if no caller was
// notified of it. This is needed because a client that gives up may release the lease before its sidecar notices the
// disconnect.
func (s *applier) detachFromRevoked(c *Command) {
	cl, found := s.findRevokedClaim(c)
	i := cl.attemptIndex(c.Attempt)
	if !found || i < 0 {
		return
	}
	cl.attempts = slices.Delete(cl.attempts, i, i+1)
	s.claims.Set(cl.id, cl)
	if !cl.anyNotified() {
		s.freeWithSiblings(&cl)
	}
}
