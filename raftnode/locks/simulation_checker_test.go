package locks

import (
	"errors"
	"slices"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// resourceKey identifies a lock or an election.
type resourceKey struct {
	kind lease.ResourceKind
	name string
}

// observedGrant is the grant last reported to the holder of a resource.
type observedGrant struct {
	lease lease.ID
	token lease.Token
	until time.Time // when it expires
}

// dequeuedClaim identifies a lease that has left the queue of a resource.
type dequeuedClaim struct {
	resourceKey
	lease lease.ID
}

// recordHeld records that a grant was reported to a client, and checks that the cluster agrees.
func (s *simulation) recordHeld(c *lease.Acquire, token lease.Token, valid time.Duration) {
	if valid <= 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tracefLocked("%.12s is notified that it holds %v by token %d for %v", c.Lease, c.Names(), token, valid)
	for _, name := range c.Names() {
		info := s.state.Query(lease.Query{Type: lease.QueryResource, Kind: c.Kind, Name: name}).Resource
		promised := time.Since(s.startedAt) + valid - time.Duration(s.state.Now())
		if !slices.ContainsFunc(info.Holders, func(h lease.Holder) bool { return h.Token == token && h.ExpiresIn >= promised }) {
			s.fail("%.12s was notified that it holds %s with token %d for %v, but the cluster reports %+v",
				c.Lease, name, token, promised, info.Holders)
		}
		b, until := s.observed[resourceKey{c.Kind, name}], time.Now().Add(valid)
		if b.token == token && b.until.After(until) {
			until = b.until
		}
		s.observed[resourceKey{c.Kind, name}] = observedGrant{c.Lease, token, until}
	}
}

// recordStop records that a client no longer relies on its lease for the named resources, or for any resource if no
// names are given.
func (s *simulation) recordStop(id lease.ID, names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, b := range s.observed {
		if b.lease == id && (len(names) == 0 || slices.Contains(names, k.name)) {
			delete(s.observed, k)
		}
	}
}

// recordRequest records that a client is about to send an acquire.
func (s *simulation) recordRequest(c *lease.Acquire) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tracefLocked("%.12s asks for %v, attempt %d", c.Lease, c.Names(), uint32(c.AcquireAttemptID))
	for _, name := range c.Names() {
		delete(s.dequeued, dequeuedClaim{resourceKey{c.Kind, name}, c.Lease})
	}
}

// recordResponse records the response to a client's acquire.
func (s *simulation) recordResponse(c *lease.Acquire, code lease.Code, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tracefLocked("%.12s gets a response for %v: %q, %v", c.Lease, c.Names(), code, err)
	replicaErr, ok := errors.AsType[*replica.Error](err)
	switch {
	case ok && replicaErr.Code != replica.CodeOutcomeUnknown:
		s.rejected[uint32(c.AcquireAttemptID)] = err
	case code == lease.WaitTimeout || code == lease.LockHeld:
		for _, name := range c.Names() {
			s.dequeued[dequeuedClaim{resourceKey{c.Kind, name}, c.Lease}] = true
		}
	}
}

// checkApplied checks the guarantees after each applied command. The caller must hold s.mu.
func (s *simulation) checkApplied(c lease.Command, r *lease.Result, events []lease.Event) {
	if c.Op() != lease.OpRenewBatch {
		s.tracefLocked("    log %d: %T%+v: %q standing %d token %d", r.Index, c, c, r.Code, r.State, r.Token)
	}
	if err := s.state.CheckInvariants(); err != nil {
		s.fail("%v", err)
	}
	if c, ok := c.(*lease.Acquire); ok && r.Code == lease.OK {
		s.accepted[uint32(c.AcquireAttemptID)] = true
	}
	for i := range events {
		e := &events[i]
		s.tracefLocked("        %v %s %.12s token %d", e.Type, e.Name, e.Lease, e.Token)
		if e.Type != lease.EventGranted {
			continue
		}
		k := resourceKey{e.Kind, e.Name}
		if b := s.observed[k]; time.Now().Before(b.until) {
			s.fail("%.12s was granted %s while %.12s was still promised it for another %v", e.Lease, e.Name, b.lease,
				time.Until(b.until))
		}
		if s.dequeued[dequeuedClaim{k, e.Lease}] && !s.crashes() { // a crashed sidecar does not withdraw its commands
			s.fail("%.12s was granted %s after being notified that it had left the queue", e.Lease, e.Name)
		}
	}
}

// checkFinalState waits until all leases must have expired and checks the remaining state.
func (s *simulation) checkFinalState() {
	s.mu.Lock()
	s.healed = true
	s.mu.Unlock()
	time.Sleep(time.Minute)
	s.apply(&lease.OpenSession{}) // cluster time advances only with a command
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.state.Counts(); n.Leases > 0 || n.Waiters > 0 {
		s.fail("after all clients have gone, there are %d leases and %d waiters", n.Leases, n.Waiters)
	}
	for attempt, err := range s.rejected {
		if s.accepted[attempt] {
			s.fail("attempt %d was applied, but its client got: %v", attempt, err)
		}
	}
}
