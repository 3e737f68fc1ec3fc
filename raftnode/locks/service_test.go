package locks

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestDo_SessionUnknown_OpensAnother(t *testing.T) {
	withService(t, func(t *testing.T, _ *memoryGroup, s *Service) {
		c := acquire(lease.Locks, "l", "holder")
		if out, err := s.Do(t.Context(), c); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		before := s.session.id
		s.session.id = 1 << 40 // as if the group had forgotten it
		if out, err := s.Do(t.Context(), release(c)); err != nil || out.Code != lease.OK {
			t.Errorf("%+v %v", out, err)
		}
		if s.session.id == before || s.session.id == 1<<40 {
			t.Errorf("it goes on in session %d", s.session.id)
		}
	})
}

// TestDo_AnswerLateThenNoSession_OutcomeUnknown: the command was applied, though no session can be
// opened for another try.
func TestDo_AnswerLateThenNoSession_OutcomeUnknown(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		c := acquire(lease.Locks, "l", "holder")
		g.answering = func(applied *lease.Command) {
			if applied.Op == lease.OpAcquire {
				time.Sleep(c.TTL)
				s.session.lost(identity{applied.Identity, g.cluster}) // another command was told so
				g.down.Store(true)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := s.Do(ctx, c)
		if made, ok := errors.AsType[*replica.Error](err); !ok || made.Code != replica.OutcomeUnknown {
			t.Errorf("%v", err)
		}
	})
}

// TestHold_GroupReplacedBeforeHoldIsListed_IsLost: the old group has granted it, and the new one
// knows nothing of it.
func TestHold_GroupReplacedBeforeHoldIsListed_IsLost(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		g.answering = func(applied *lease.Command) {
			if applied.Op == lease.OpAcquire {
				g.reset("second")
				s.LoseAll(ClusterReplaced)
			}
		}
		h, _, err := s.Hold(t.Context(), acquire(lease.Locks, "l", "holder"), 0)
		if err != nil {
			t.Fatal(err)
		}
		if state := h.State(); state.Lost != ClusterReplaced {
			t.Errorf("%+v", state)
		}
	})
}

func TestAcquire_GrantedWhileWaiting_Holds(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		holder, waiter := acquire(lease.Locks, "l", "holder"), acquire(lease.Locks, "l", "waiter")
		if out, err := s.Do(t.Context(), holder); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		time.AfterFunc(5*time.Second, func() { s.Do(t.Context(), release(holder)) })
		began := time.Now()
		out, err := s.Acquire(t.Context(), waiter, time.Minute)
		if err != nil || out.Standing != lease.Holding || !out.Created || time.Since(began) != 5*time.Second {
			t.Errorf("after %v: %+v %v", time.Since(began), out, err)
		}
		if g.watches != 0 {
			t.Errorf("%d watches are left", g.watches)
		}
	})
}

func TestLeads_ResignedElsewhere_IsNo(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		c := acquire(lease.Elections, "e", "chief")
		if out, err := s.Do(t.Context(), c); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		synctest.Wait()
		if _, _, leads := s.Leads("e"); !leads || g.watches != 1 {
			t.Fatalf("leads: %v, watches: %d", leads, g.watches)
		}
		session := g.apply(&lease.Command{Op: lease.OpOpenSession, Node: "another sidecar", Nonce: 7}).Session
		resign := release(c)
		resign.Identity = lease.Identity{Session: session, Seq: 1, Low: 1}
		g.apply(&resign)
		synctest.Wait()
		if _, _, leads := s.Leads("e"); leads {
			t.Error("a candidate that has resigned leads")
		}
		if g.watches != 0 {
			t.Errorf("nothing is left to watch, and there are %d watches", g.watches)
		}
	})
}

// A client resigns while there is no Raft leader. Then its hold is renewed before the resignation
// takes effect, and the sidecar is cut off before it hears of that.
func TestLeads_HoldRenewedBeforeResignationTakesEffect_IsNo(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		g.replica = true // a replica that applies nothing
		c := acquire(lease.Elections, "e", "chief")
		h, _, err := s.Hold(t.Context(), c, -1)
		if err != nil {
			t.Fatal(err)
		}
		var renewed atomic.Bool
		g.answering = func(applied *lease.Command) {
			switch applied.Op {
			case lease.OpKeepAlive:
				renewed.Store(true)
			case lease.OpRelease:
				if _, valid, leads := s.Leads("e"); leads || !renewed.Load() {
					t.Errorf("renewed: %v. The candidate has resigned, and leads for %v", renewed.Load(), valid)
				}
			}
		}
		time.Sleep(3240 * time.Millisecond) // the renewer begins 10 ms later
		g.down.Store(true)
		time.AfterFunc(25*time.Millisecond, func() { g.down.Store(false) })
		if out, err := s.Do(t.Context(), release(c)); err != nil || out.Code != lease.OK {
			t.Errorf("%+v %v", out, err)
		}
		h.End(Ending{})
	})
}

// The sidecar turns to another group while the former one opens a session for it. The other group
// has given the number of that session to another sidecar, and would answer with what that one's
// command came to.
func TestDo_GroupReplacedWhileSessionOpens_OpensAnother(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		other := acquire(lease.Locks, "l", "other")
		g.answering = func(c *lease.Command) {
			g.answering = nil
			g.reset("second")
			other.Identity = lease.Identity{Session: g.apply(&lease.Command{Op: lease.OpOpenSession, Node: "another sidecar",
				Nonce: 1}).Session, Seq: 1, Low: 1}
			if res := g.apply(&other); res.Standing != lease.Holding {
				t.Errorf("%+v", res)
			}
		}
		if out, err := s.Do(t.Context(), acquire(lease.Locks, "l", "mine")); err != nil || out.Code != lease.LockHeld {
			t.Errorf("two clients hold one lock: %+v %v", out, err)
		}
	})
}
