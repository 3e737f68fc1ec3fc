package lease

import (
	"slices"
	"time"
)

// revokeLease ends a lease and releases all its places. With c.Force it is a forced release of all
// names that the lease holds.
func (s *commands) revokeLease(c *Command) Result {
	r, alive := s.lease(c.Lease)
	switch {
	case r.end.reason == Released:
		return Result{Lease: c.Lease, Reason: Released}
	case !alive:
		return s.over(&r.end)
	}
	reason := Released
	if c.Force {
		reason = Forced
	}
	s.endLease(r, reason, c.Why)
	return Result{Lease: c.Lease, Owner: r.owner, Reason: reason}
}

// createLease creates an explicit lease. Repeated with the same ID, it renews the lease.
func (s *commands) createLease(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		if refused := s.mayCreate(c, &r); refused.Code != OK {
			return refused
		}
		r = record{id: c.Lease, explicit: true, owner: c.Owner, ttl: c.TTL, metadata: c.Metadata, account: c.Account,
			lockDelay: c.LockDelay}
		if refused, full := s.full(c, true, r.bytes()); full {
			return refused
		}
		s.used.bytes += r.bytes()
		s.accounts.add(r.account, +1)
		s.start(&r, r.ttl)
		result := s.reportLease(&r)
		result.Created = true
		return result
	}
	if !r.explicit {
		return otherLease(DetailOtherName)
	}
	if param := mismatchLease(c, &r); param != "" {
		return Result{Code: LeaseMismatch, Param: param}
	}
	if c.Given&GivenMetadata != 0 && !slices.Equal(c.Metadata, r.metadata) {
		return Result{Code: LeaseMismatch, Param: "metadata"}
	}
	return s.renewAll(&r, r.ttl)
}

// renewLease renews any lease and returns all its places.
func (s *commands) renewLease(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		return s.over(&r.end)
	}
	d := r.ttl
	if !r.explicit {
		p, _ := s.places.Get(r.places.at(0))
		d = s.termAt(&r, &p)
	}
	return s.renewAll(&r, d)
}

// renewAll renews a lease until d from now and returns all its places. By that, its caller is told of
// all grants that do not count as waiting.
func (s *commands) renewAll(r *record, d time.Duration) Result {
	if s.inLockDelay(r) { // its ephemeral values are gone
		return s.over(&end{reason: Expired, at: r.lockDelayStart().at})
	}
	for id := range r.places.all() {
		if p := s.placeHead(id); p.token > 0 && !p.told && p.until == 0 {
			p, _ = s.places.Get(id)
			s.tellCaller(r, &p)
		}
	}
	left := r.deadline.Sub(s.clock)
	s.prolong(r, d)
	result := s.reportLease(r)
	result.Left = left
	return result
}

// renew renews the lease that holds a lock, or that leads or waits in an election. It may also
// change the value of a candidate.
func (s *commands) renew(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		return s.over(&r.end)
	}
	p, ok := s.placeAt(&r, nameKey{c.Space, c.Name})
	if !ok {
		return s.elsewhere(&r, c)
	}
	if p.standing() == Waiting && p.space == Locks {
		return Result{Code: NotHolder, Lease: r.id, Standing: Waiting}
	}
	if c.Given&GivenValue != 0 && c.Value != p.value {
		if refused, full := s.full(c, false, uint64(max(0, len(c.Value)-len(p.value)))); full {
			return refused
		}
		s.setValue(&p, c.Value)
	}
	s.tellCaller(&r, &p)
	left := r.deadline.Sub(s.clock)
	s.prolong(&r, s.termAt(&r, &p))
	result := s.report(&r, &p)
	result.Left = left
	return result
}

// tellCaller records that a renewal reports a grant to a caller that is not one of the attempts.
func (s *commands) tellCaller(r *record, p *place) {
	if p.standing() == Holding && !p.told {
		p.told = true
		s.keepPlace(r, p)
	}
}

// keepAlive renews the leases that a sidecar keeps for its clients, and returns the state of each.
// It does not renew leases that callers renew themselves. Of an explicit lease it renews only the
// place of a request that waits for a lock.
func (s *commands) keepAlive(c *Command) Result {
	list := make([]Kept, len(c.Renewals))
	for i := range c.Renewals {
		list[i] = s.keepOne(&c.Renewals[i])
	}
	return Result{Kept: list}
}

// resume moves holds to the command's sidecar after their clients lost the connection to the previous
// one. It returns one result per renewal, like keepAlive.
func (s *commands) resume(c *Command) Result {
	list := make([]Kept, len(c.Renewals))
	for i := range c.Renewals {
		list[i] = s.resumeOne(c, &c.Renewals[i])
	}
	return Result{Kept: list}
}

// resumeOne attaches an attempt to a grant, as a repeated acquire does. The lease must be implicit and
// hold exactly the names of the renewal, because the result confirms all of them to the client.
func (s *commands) resumeOne(c *Command, k *Renewal) Kept {
	r, alive := s.lease(k.Lease)
	if !alive {
		return s.keepOne(k)
	}
	p, found := s.placeAt(&r, nameKey{k.Space, k.Name})
	if !found || r.explicit || p.standing() != Holding || !s.hasOnly(&r, append([]string{k.Name}, k.More...)) {
		return Kept{Code: LeaseMismatch}
	}
	s.attend(&Command{Identity: c.Identity, Attempt: k.Attempt}, r, p)
	kept := s.keepOne(k)
	kept.Owner, kept.Limit = p.owner, p.limit
	return kept
}

func (s *commands) keepOne(k *Renewal) Kept {
	r, alive := s.lease(k.Lease)
	if !alive {
		return Kept{Code: LeaseEnded, Reason: r.end.reason, Why: r.end.why}
	}
	p, found := s.placeAt(&r, nameKey{k.Space, k.Name})
	if !found || r.explicit && k.Hold || k.Attempt != 0 && p.find(k.Attempt) < 0 {
		return Kept{Code: LeaseMismatch}
	}
	if k.Hold && p.standing() == Holding && !p.toldTo(k.Attempt) {
		p.tell(k.Attempt, true)
		s.places.Set(p.id, p)
	}
	switch waits := p.space == Locks && p.standing() == Waiting; {
	case waits && r.explicit:
		s.keepPlace(&r, &p)
	case waits || k.Hold:
		s.prolong(&r, s.termAt(&r, &p))
	}
	kept := Kept{Standing: p.standing(), Token: p.token, Remaining: r.deadline.Sub(s.clock)}
	if kept.Standing == Waiting {
		kept.Position = s.position(&p)
	}
	return kept
}
