package raftnode

import (
	"fmt"
	"slices"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// live is what a client of a search does until the storm ends.
func (s *search) live(c *client, until time.Time) {
	for time.Now().Before(until) {
		switch c.rng.IntN(8) {
		case 0:
			s.closeEarly(c)
		case 1:
			s.waitInVain(c)
		default:
			c.once()
		}
		time.Sleep(time.Duration(c.rng.IntN(200)) * time.Millisecond)
	}
}

// closeEarly acquires free locks and closes the sending side of each connection a few milliseconds
// later, about when the answer comes. All delays are whole milliseconds, so both often happen at
// one time. Another client tries each lock right after.
func (s *search) closeEarly(c *client) {
	for range 5 {
		cmd := lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Lease: c.freshID(), TTL: 2 * time.Second, Limit: 1}
		cmd.Name = "early-" + string(cmd.Lease)
		c.hesitates = c.rng.IntN(60)
		c.relyOn(cmd, c.say(cmd, 0, time.Duration(1+c.rng.IntN(6))*time.Millisecond))
		time.Sleep(20 * time.Millisecond)
		cmd.Lease = c.freshID()
		c.relyOn(cmd, c.say(cmd, 0, 0))
	}
}

// relyOn notes that a client believes what it was told.
func (c *client) relyOn(cmd lease.Command, got *call) {
	if got.err == nil && got.out.Code == lease.OK && got.out.Standing == lease.Holding {
		c.h.mu.Lock()
		defer c.h.mu.Unlock()
		c.h.intervals = append(c.h.intervals, newInterval(cmd, got.out.Token, got.back, got.back.Add(got.out.ValidFor)))
	}
}

// waitInVain waits for a held lock, to run a round. A client that was never told that it holds must leave
// nothing behind, not even a run of the round.
func (s *search) waitInVain(c *client) {
	holder := lease.Command{Op: lease.OpAcquire, Space: lease.Locks,
		Name: fmt.Sprintf("vain-%d-%d", time.Since(s.begun)/time.Millisecond, c.h.marks.Add(1)), Lease: c.freshID(),
		TTL: time.Duration(1+c.rng.IntN(8)) * time.Second, Limit: 1}
	if got := c.say(holder, 0, 0); got.err != nil {
		return
	}
	waiter := holder
	waiter.Lease, waiter.TTL, waiter.Round = c.freshID(), time.Duration(5+c.rng.IntN(10))*time.Second, &onlyRound
	wait := time.Duration(500+c.rng.IntN(5000)) * time.Millisecond
	for range 1 + c.rng.IntN(2) {
		got := c.say(waiter, wait, 0)
		if got.err == nil && got.out.Standing == lease.Holding {
			return
		}
		if got.code() != OutcomeUnknown {
			break
		}
		wait = time.Duration(100+c.rng.IntN(1000)) * time.Millisecond
	}
	s.inVain(waiter)
}

// inVain notes an acquire whose client was never told that it holds.
func (s *search) inVain(c lease.Command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vain = append(s.vain, c)
}

var onlyRound = lease.RoundRequest{Name: "only"}

// mustBeFree demands that another client gets a lock for which all clients waited in vain, and may run
// their round.
func (s *search) mustBeFree() {
	s.mu.Lock()
	vain := s.vain
	s.vain = nil
	s.mu.Unlock()
	for _, c := range vain {
		if !s.mustServe("to later clients", 30*time.Second) {
			return
		}
		l := s.w.leader()
		if l == nil {
			return
		}
		next := lockCommand(c.Name, "next-"+c.Name, time.Second, 1)
		next.Round = c.Round
		out, err := l.up().Acquire(within(40*time.Second), next, 20*time.Second)
		if (err != nil || out.Standing != lease.Holding) && !s.granted(c.Lease) {
			s.fail("UNTOLD GRANT: nobody was told that %s is held, and it is not free: %s, %v %+v", c.Name, out.Code, err,
				out.Holders)
		}
	}
}

// granted reports whether the log of the group has a command of the lease whose answer reported a
// grant: an acquire, or the end of its wait. The answer may have been lost between two sidecars,
// which no state machine can know.
func (s *search) granted(id lease.ID) bool {
	found := s.w.ledger.replay(nil).pick(func(c *lease.Command) bool {
		return (c.Op == lease.OpAcquire || c.Op == lease.OpEndWait) && c.Lease == id
	})
	return slices.ContainsFunc(found, func(r lease.Result) bool { return r.Standing == lease.Holding })
}
