package lease

import (
	"slices"
	"time"
)

// revokeLease ends a lease and releases all its claims. With c.Force, every resource that the lease holds is
// force-released.
func (s *applier) revokeLease(c *Command) Result {
	r, alive := s.lease(c.Lease)
	switch {
	case r.end.reason == Released:
		return Result{Lease: c.Lease, Reason: Released}
	case !alive:
		return s.leaseEndedResult(&r.end)
	}
	reason := Released
	if c.Force {
		reason = ForceReleased
	}
	s.endLease(r, reason, c.Message)
	return Result{Lease: c.Lease, Owner: r.owner, Reason: reason}
}

// createLease creates an explicit lease. If it is repeated with the same ID, it renews the lease.
func (s *applier) createLease(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		if rejected := s.checkCreate(c, &r); rejected.Code != OK {
			return rejected
		}
		r = leaseRecord{id: c.Lease, explicit: true, owner: c.Owner, ttl: c.TTL, metadata: c.Metadata, keyName: c.KeyName,
			lockDelay: c.LockDelay}
		if rejected, full := s.checkQuota(c, true, r.bytes()); full {
			return rejected
		}
		s.used.bytes += r.bytes()
		s.claimsByKey.add(r.keyName, +1)
		s.storeLease(&r, r.ttl)
		result := s.leaseResult(&r)
		result.Created = true
		return result
	}
	if !r.explicit {
		return leaseMismatch(DetailOtherResource)
	}
	if param := mismatchedLeaseParam(c, &r); param != "" {
		return Result{Code: LeaseMismatch, Param: param}
	}
	if c.Fields&FieldMetadata != 0 && !slices.Equal(c.Metadata, r.metadata) {
		return Result{Code: LeaseMismatch, Param: "metadata"}
	}
	return s.renewAndListClaims(&r, r.ttl)
}

// renewLease renews an explicit or implicit lease and returns all its claims.
func (s *applier) renewLease(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		return s.leaseEndedResult(&r.end)
	}
	d := r.ttl
	if !r.explicit {
		cl, _ := s.claims.Get(r.claims.at(0))
		d = s.renewalTTL(&r, &cl)
	}
	return s.renewAndListClaims(&r, d)
}

// renewAndListClaims renews a lease to expire d from now and returns all its claims. This notifies the caller of
// every grant that claimsOf does not report as waiting.
func (s *applier) renewAndListClaims(r *leaseRecord, d time.Duration) Result {
	if s.inLockDelay(r) { // its ephemeral values have already been deleted
		return s.leaseEndedResult(&leaseEnd{reason: Expired, at: r.lockDelayStart().at})
	}
	for id := range r.claims.all() {
		if cl := s.claimHeader(id); cl.token > 0 && !cl.notified && cl.expiresAt == 0 {
			cl, _ = s.claims.Get(id)
			s.markCallerNotified(r, &cl)
		}
	}
	remaining := r.deadline.Sub(s.clock)
	s.extend(r, d)
	result := s.leaseResult(r)
	result.RemainingBefore = remaining
	return result
}

// renew renews the lease that holds a lock, or that leads or waits in an election. It may also
// change the value of a candidate.
func (s *applier) renew(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		return s.leaseEndedResult(&r.end)
	}
	cl, ok := s.findClaim(&r, resourceKey{c.Space, c.Name})
	if !ok {
		return s.notHolderResult(&r, c)
	}
	if cl.state() == Waiting && cl.space == Locks {
		return Result{Code: NotHolder, Lease: r.id, State: Waiting}
	}
	if c.Fields&FieldValue != 0 && c.Value != cl.value {
		if rejected, full := s.checkQuota(c, false, uint64(max(0, len(c.Value)-len(cl.value)))); full {
			return rejected
		}
		s.setCandidateValue(&cl, c.Value)
	}
	s.markCallerNotified(&r, &cl)
	remaining := r.deadline.Sub(s.clock)
	s.extend(&r, s.renewalTTL(&r, &cl))
	result := s.claimResult(&r, &cl)
	result.RemainingBefore = remaining
	return result
}

// markCallerNotified records that a renewal is reporting the grant to a caller that is not one of the attached
// attempts.
func (s *applier) markCallerNotified(r *leaseRecord, cl *claim) {
	if cl.state() == Holding && !cl.notified {
		cl.notified = true
		s.refreshClaim(r, cl)
	}
}

// keepAlive renews the leases that a sidecar maintains on behalf of its clients and returns the state of each. It
// does not renew leases that callers renew themselves. For an explicit lease it renews only the claim of a request
// that is waiting for a lock.
func (s *applier) keepAlive(c *Command) Result {
	results := make([]RenewalResult, len(c.Renewals))
	for i := range c.Renewals {
		results[i] = s.keepAliveOne(&c.Renewals[i])
	}
	return Result{Renewals: results}
}

// resume moves holds to the command's sidecar after their clients lost the connection to the previous
// one. It returns one result per renewal, like keepAlive.
func (s *applier) resume(c *Command) Result {
	results := make([]RenewalResult, len(c.Renewals))
	for i := range c.Renewals {
		results[i] = s.resumeOne(c, &c.Renewals[i])
	}
	return Result{Renewals: results}
}

// resumeOne attaches an attempt to a grant, as a repeated acquire does. The lease must be implicit and
// hold exactly the names of the renewal, because the result confirms all of them to the client.
func (s *applier) resumeOne(c *Command, req *Renewal) RenewalResult {
	r, alive := s.lease(req.Lease)
	if !alive {
		return s.keepAliveOne(req)
	}
	cl, found := s.findClaim(&r, resourceKey{req.Space, req.Name})
	if !found || r.explicit || cl.state() != Holding || !s.hasExactNames(&r, append([]string{req.Name}, req.ExtraNames...)) {
		return RenewalResult{Code: LeaseMismatch}
	}
	s.attachAndRenew(&Command{CommandID: c.CommandID, Attempt: req.Attempt}, r, cl)
	result := s.keepAliveOne(req)
	result.Owner, result.Limit = cl.owner, cl.limit
	return result
}

func (s *applier) keepAliveOne(req *Renewal) RenewalResult {
	r, alive := s.lease(req.Lease)
	if !alive {
		return RenewalResult{Code: LeaseEnded, Reason: r.end.reason, Message: r.end.message}
	}
	cl, found := s.findClaim(&r, resourceKey{req.Space, req.Name})
	if !found || r.explicit && req.Hold || req.Attempt != 0 && cl.attemptIndex(req.Attempt) < 0 {
		return RenewalResult{Code: LeaseMismatch}
	}
	if req.Hold && cl.state() == Holding && !cl.wasNotified(req.Attempt) {
		cl.markNotified(req.Attempt, true)
		s.claims.Set(cl.id, cl)
	}
	switch waiting := cl.space == Locks && cl.state() == Waiting; {
	case waiting && r.explicit:
		s.refreshClaim(&r, &cl)
	case waiting || req.Hold:
		s.extend(&r, s.renewalTTL(&r, &cl))
	}
	result := RenewalResult{State: cl.state(), Token: cl.token, Remaining: r.deadline.Sub(s.clock)}
	if result.State == Waiting {
		result.Position = s.position(&cl)
	}
	return result
}
