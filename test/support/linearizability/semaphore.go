package linearizability

import (
	"slices"
	"time"

	"github.com/sidelock/sidelock/api"
)

// semaphoreState is the sequential model of a lock whose acquires have holder limits and may wait.
//
// The model has no queue. A waiting acquire takes effect when it is granted, and the order of the waiters is left to
// the reference model of package lease.
type semaphoreState struct {
	grants     []grant       // in the order of their tokens
	lastToken  uint64        // of the most recent grant
	lastExpiry time.Duration // the earliest time at which the most recent expiry can have happened
}

// grant is one holder of a semaphore.
type grant struct {
	Holder
	limit      int
	validUntil time.Duration // the grant cannot expire before this time
}

// resolveOutcomes rewrites a semaphore's history so that every operation has a definite effect and a finite duration.
// Otherwise each unknown outcome and each failed wait could double the cost of the search.
//
// An acquire that may have held the lock unnoticed is replaced by the grants that other responses list for its lease.
// Omitting an unlisted grant cannot make a correct history illegal, because every response that depends on the presence
// of a holder lists that holder.
func resolveOutcomes(ops []Operation) []Operation {
	var resolved []Operation
	for _, op := range ops {
		switch {
		case op.mayHaveHeldUnnoticed():
			resolved = append(resolved, listedGrants(&op, ops)...)
		case op.Request.Kind == Release && op.Response.OutcomeUnknown:
			op.Request.Kind, op.Response, op.Received = allowExpiry, Response{}, op.Sent
			resolved = append(resolved, op)
		default:
			resolved = append(resolved, op)
		}
	}
	return resolved
}

// allowExpiry replaces a Release with an unknown outcome. From then on, the grant may end at any time, or never.
const allowExpiry Kind = "allow-expiry"

// mayHaveHeldUnnoticed reports whether op is an acquire that may have been granted without its client being told.
func (op *Operation) mayHaveHeldUnnoticed() bool {
	req, resp := &op.Request, &op.Response
	timedOut := req.Wait > 0 && resp.Code == api.CodeWaitTimeout
	return req.Kind == Acquire && (resp.OutcomeUnknown || resp.Code == api.CodeLeaseEnded || timedOut)
}

// listedGrants returns a successful acquire for each token that the responses in ops list for the lease of a failed one.
func listedGrants(failed *Operation, ops []Operation) []Operation {
	var grants []Operation
	seen := map[Holder]bool{}
	for _, witness := range ops {
		for _, holder := range witness.Response.Holders {
			if holder.Lease != failed.Request.Lease || seen[holder] || witness.Received < failed.Sent {
				continue
			}
			seen[holder] = true
			granted := *failed
			granted.Request.TTL = 0 // the sidecar may withdraw an undelivered grant at any time
			granted.Response = Response{Token: holder.Token}
			granted.Received = min(failed.latestEffectTime(), witness.Received)
			grants = append(grants, granted)
		}
	}
	return grants
}

func (s semaphoreState) equal(other semaphoreState) bool {
	return s.lastToken == other.lastToken && s.lastExpiry == other.lastExpiry && slices.Equal(s.grants, other.grants)
}

// successors returns every state that can follow op, which must come from resolveOutcomes. It returns none if op is
// impossible in s.
func (s semaphoreState) successors(op *Operation) []semaphoreState {
	if op.Received < s.lastExpiry {
		return nil
	}
	var next []semaphoreState
	for _, candidate := range s.possibleExpiries(op.Received) {
		if candidate.apply(op) {
			next = append(next, candidate)
		}
	}
	return next
}

// possibleExpiries returns one state for each subset of the grants that can have expired by the given time. The states
// share no memory with s or with each other.
func (s semaphoreState) possibleExpiries(now time.Duration) []semaphoreState {
	states := []semaphoreState{s.clone()}
	for _, g := range s.grants {
		if now < g.validUntil {
			continue
		}
		for _, state := range states {
			expired := state.clone()
			expired.remove(g.Lease)
			expired.lastExpiry = max(expired.lastExpiry, g.validUntil)
			states = append(states, expired)
		}
	}
	return states
}

func (s semaphoreState) clone() semaphoreState {
	s.grants = slices.Clone(s.grants)
	return s
}

// apply applies op to s, and reports whether the model could have produced the operation's response. If it returns
// false, s must be discarded.
func (s *semaphoreState) apply(op *Operation) bool {
	req, resp := &op.Request, &op.Response
	switch req.Kind {
	case Acquire:
		return s.acquire(req, resp, op.Sent)
	case Release:
		held := s.remove(req.Lease)
		return resp.Code == "" || !held && resp.Code == api.CodeLeaseEnded
	case allowExpiry:
		if i := s.indexOf(req.Lease); i >= 0 {
			s.grants[i].validUntil = 0
		}
		return true
	case ListHolders:
		return resp.Code == "" && s.hasHolders(resp.Holders)
	}
	return false
}

func (s *semaphoreState) acquire(req *Request, resp *Response, sent time.Duration) bool {
	if resp.Code == api.CodeLockHeld {
		// A request may not overtake a waiter, so a queue causes lock_held even below the limit.
		return req.Wait == 0 && s.hasHolders(resp.Holders) && (!s.hasCapacity(req.Limit) || resp.QueueLength > 0)
	}
	if resp.Code != "" || !s.hasCapacity(req.Limit) || resp.Token <= s.lastToken {
		return false
	}
	s.lastToken = resp.Token
	s.grants = append(s.grants, grant{Holder{req.Lease, resp.Token}, req.Limit, sent + req.TTL})
	return true
}

// hasCapacity reports whether one more holder is within the given limit and within that of every current holder.
func (s *semaphoreState) hasCapacity(limit int) bool {
	for _, g := range s.grants {
		limit = min(limit, g.limit)
	}
	return len(s.grants) < limit
}

func (s *semaphoreState) hasHolders(holders []Holder) bool {
	return slices.EqualFunc(s.grants, holders, func(g grant, h Holder) bool { return g.Holder == h })
}

func (s *semaphoreState) indexOf(lease string) int {
	return slices.IndexFunc(s.grants, func(g grant) bool { return g.Lease == lease })
}

// remove ends the grant of a lease, and reports whether there was one.
func (s *semaphoreState) remove(lease string) bool {
	i := s.indexOf(lease)
	if i >= 0 {
		s.grants = slices.Delete(s.grants, i, i+1)
	}
	return i >= 0
}
