package locks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// TestHold_ForcedWhileWaitEnds_HasNoSuccessor: the command that ends the wait of a hold is slow. Meanwhile the hold gets
// its lock, the renewer tells its client, and an administrator forces the release.
func TestHold_ForcedWhileWaitEnds_HasNoSuccessor(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		do := func(c lease.Command) Outcome {
			out, err := s.Do(t.Context(), c)
			if err != nil || out.Code != lease.OK {
				t.Errorf("%+v %v", out, err)
			}
			return out
		}
		first := acquire(lease.Locks, "l", "first")
		do(first)
		begun, applied := make(chan Hold, 1), make(chan struct{})
		g.before = func(w *lease.Command) {
			if w.Op != lease.OpEndWait {
				return
			}
			do(release(first))
			h := <-begun
			for h.State().Standing != lease.Holding {
				time.Sleep(time.Millisecond)
			}
			do(lease.Command{Op: lease.OpForceRelease, Space: lease.Locks, Name: "l", Token: h.State().Token, Why: "why"})
		}
		g.answering = func(w *lease.Command) { // the answer is slow too
			if w.Op == lease.OpEndWait {
				close(applied)
				time.Sleep(time.Second)
			}
		}
		c := acquire(lease.Locks, "l", "holder")
		c.Attempt, c.TTL = 7, time.Minute
		h, _, err := s.Hold(t.Context(), c, 4*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer h.End(Ending{Release: true, Told: true})
		begun <- h
		<-applied
		next, err := s.Do(t.Context(), acquire(lease.Locks, "l", "next"))
		if now := h.State(); now.Standing == lease.Holding && next.Standing == lease.Holding {
			t.Errorf("two holders: the first one for %v, the next by token %d, %v", now.ValidFor, next.Token, err)
		}
	})
}

// TestDo_RenewalAnsweredLate_IsAskedAgain: the answer arrives when the lease could have expired, and another client has
// the lock.
func TestDo_RenewalAnsweredLate_IsAskedAgain(t *testing.T) {
	for _, explicit := range []bool{false, true} {
		withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
			do := func(c lease.Command) Outcome {
				out, err := s.Do(t.Context(), c)
				if err != nil {
					t.Error(err)
				}
				return out
			}
			c := acquire(lease.Locks, "l", "holder")
			renewal := lease.Command{Op: lease.OpRenew, Space: c.Space, Name: c.Name, Lease: c.Lease}
			if explicit {
				do(lease.Command{Op: lease.OpCreateLease, Lease: c.Lease, Owner: c.Owner, TTL: c.TTL})
				renewal = lease.Command{Op: lease.OpRenewLease, Lease: c.Lease}
			}
			do(c)
			g.answering = func(*lease.Command) {
				g.answering = nil
				time.Sleep(c.TTL + time.Second)
				if out := do(acquire(lease.Locks, "l", "other")); out.Standing != lease.Holding {
					t.Errorf("%+v", out)
				}
			}
			if out := do(renewal); out.Code != lease.LeaseEnded {
				t.Errorf("explicit %v: %q, renewed for %v, with %+v", explicit, out.Code, out.ValidFor, out.Places)
			}
		})
	}
}

// TestDo_ForcedReleaseAnsweredLate_Succeeds: the answer arrives when the name is free, so that a repetition would be
// refused.
func TestDo_ForcedReleaseAnsweredLate_Succeeds(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		c := acquire(lease.Locks, "l", "holder")
		held, err := s.Do(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		g.answering = func(*lease.Command) { time.Sleep(c.TTL + time.Second) }
		out, err := s.Do(t.Context(), lease.Command{Op: lease.OpForceRelease, Space: c.Space, Name: c.Name,
			Token: held.Token, Why: "stuck"})
		if err != nil || out.Code != lease.OK {
			t.Errorf("%q %v", out.Code, err)
		}
	})
}

// TestAcquire_SessionLeftQueueBefore_TimesOut: two requests with one lease from /v1/leases end their waits at the same
// time, and the later one removes the place. The other one must not be told that it has lost a lock.
func TestAcquire_SessionLeftQueueBefore_TimesOut(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		holder, waiter := acquire(lease.Locks, "l", "holder"), acquire(lease.Locks, "l", "waiter")
		session := lease.Command{Op: lease.OpCreateLease, Lease: waiter.Lease, Owner: "waiter", TTL: time.Minute}
		for _, c := range []lease.Command{holder, session} {
			if out, err := s.Do(t.Context(), c); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
		}
		g.before = func(c *lease.Command) {
			if c.Op == lease.OpEndWait && uint32(c.Attempt) == 1 {
				time.Sleep(time.Millisecond)
			}
		}
		codes := make(chan lease.Code, 2)
		for attempt := range uint64(2) {
			c := waiter
			c.Attempt = attempt + 1
			go func() {
				out, _ := s.Acquire(t.Context(), c, time.Second)
				codes <- out.Code
			}()
			synctest.Wait()
		}
		if first, second := <-codes, <-codes; first != lease.WaitTimeout || second != lease.WaitTimeout {
			t.Errorf("%q and %q", first, second)
		}
	})
}
