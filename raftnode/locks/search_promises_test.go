package locks

import (
	"errors"
	"slices"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// place is a lock or an election.
type place struct {
	space lease.Space
	name  string
}

// belief is what the last holder of a name was told.
type belief struct {
	lease lease.ID
	token lease.Token
	until time.Time // when it expires
}

// departure is a client that has left the queue of a name.
type departure struct {
	place
	lease lease.ID
}

// recordHeld records that a client was told that it holds names, and checks that the group agrees.
func (s *search) recordHeld(c *lease.Command, token lease.Token, valid time.Duration) {
	if valid <= 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteLocked("%.12s is told that it holds %v by token %d for %v", c.Lease, c.Names(), token, valid)
	for _, name := range c.Names() {
		info := s.state.Answer(lease.Query{Kind: lease.QueryName, Space: c.Space, Name: name}).Info
		if !slices.ContainsFunc(info.Holders, func(h lease.Holder) bool { return h.Token == token }) {
			s.fail("%.12s was told that it holds %s by token %d, and the group says %+v", c.Lease, name, token, info.Holders)
		}
		b, until := s.believed[place{c.Space, name}], time.Now().Add(valid)
		if b.token == token && b.until.After(until) {
			until = b.until
		}
		s.believed[place{c.Space, name}] = belief{c.Lease, token, until}
	}
}

// recordStop records that a client does not rely on its lease any more: for these names, or for all if
// there are none.
func (s *search) recordStop(id lease.ID, names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, b := range s.believed {
		if b.lease == id && (len(names) == 0 || slices.Contains(names, k.name)) {
			delete(s.believed, k)
		}
	}
}

// recordRequest records that a client is about to ask for names.
func (s *search) recordRequest(c *lease.Command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteLocked("%.12s asks for %v, attempt %d", c.Lease, c.Names(), uint32(c.Attempt))
	for _, name := range c.Names() {
		delete(s.left, departure{place{c.Space, name}, c.Lease})
	}
}

// recordAnswer records the answer to a client that has asked for names.
func (s *search) recordAnswer(c *lease.Command, code lease.Code, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteLocked("%.12s is answered about %v: %q, %v", c.Lease, c.Names(), code, err)
	made, refused := errors.AsType[*replica.Error](err)
	switch {
	case refused && made.Code != replica.OutcomeUnknown:
		s.denied[uint32(c.Attempt)] = err
	case code == lease.WaitTimeout || code == lease.LockHeld:
		for _, name := range c.Names() {
			s.left[departure{place{c.Space, name}, c.Lease}] = true
		}
	}
}

// check follows each command that the group applies. s.mu is locked.
func (s *search) check(c *lease.Command, r *lease.Result, events []lease.Event) {
	if c.Op != lease.OpKeepAlive {
		s.noteLocked("    log %d: op %d %v %.12s session %d/%d attempt %d: %q standing %d token %d", r.Index, c.Op, c.Names(),
			c.Lease, c.Session, c.Seq, uint32(c.Attempt), r.Code, r.Standing, r.Token)
	}
	if err := s.state.Check(); err != nil {
		s.fail("%v", err)
	}
	if c.Op == lease.OpAcquire && r.Code == lease.OK {
		s.accepted[uint32(c.Attempt)] = true
	}
	for i := range events {
		e := &events[i]
		s.noteLocked("        %v %s %.12s token %d", e.Kind, e.Name, e.Lease, e.Token)
		if e.Kind != lease.EventGranted {
			continue
		}
		k := place{e.Space, e.Name}
		if b := s.believed[k]; time.Now().Before(b.until) {
			s.fail("%.12s gets %s, and %.12s was told that it holds it for another %v", e.Lease, e.Name, b.lease,
				time.Until(b.until))
		}
		if s.left[departure{k, e.Lease}] && !s.crashes() { // a crashed sidecar does not withdraw its commands
			s.fail("%.12s gets %s after it was told that it has left the queue", e.Lease, e.Name)
		}
	}
}

// checkEnd waits until all leases must have expired, and checks what is left.
func (s *search) checkEnd() {
	s.mu.Lock()
	s.calm = true
	s.mu.Unlock()
	time.Sleep(time.Minute)
	s.apply(&lease.Command{Op: lease.OpOpenSession}) // time passes with a command
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.state.Counts(); n.Leases > 0 || n.Waiters > 0 {
		s.fail("after all clients have gone, there are %d leases and %d waiters", n.Leases, n.Waiters)
	}
	for attempt, err := range s.denied {
		if s.accepted[attempt] {
			s.fail("attempt %d was applied, and its client was told: %v", attempt, err)
		}
	}
}
