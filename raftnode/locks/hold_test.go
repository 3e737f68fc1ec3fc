package locks

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// The group has no Raft leader for longer than the TTL. The renewal that was sent when it was lost
// then finds that the lock has been granted.
func TestHold_GrantedAfterLongOutage_Holds(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		holder, waiter := acquire(lease.Locks, "l", "holder"), acquire(lease.Locks, "l", "waiter")
		if out, err := s.Do(t.Context(), holder); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		waiter.TTL = 2 * time.Second
		h, _, err := s.Hold(t.Context(), waiter, -1)
		if err != nil {
			t.Fatal(err)
		}
		defer h.End(Ending{})
		synctest.Wait()
		g.down.Store(true)
		g.watchers.NotifyAll()
		const outage = 20 * time.Second
		time.Sleep(outage)
		g.mu.Lock()
		g.began = g.began.Add(outage) // cluster time stands still without a Raft leader
		g.mu.Unlock()
		freed := release(holder)
		freed.Identity = lease.Identity{Session: s.session.id, Seq: 1 << 20, Low: 1}
		if res := g.apply(&freed); res.Code != lease.OK {
			t.Fatalf("%+v", res)
		}
		g.down.Store(false)
		time.Sleep(time.Second)
		synctest.Wait()
		if now := h.State(); now.Standing != lease.Holding {
			t.Errorf("%+v", now)
		}
	})
}

// A client gives up at one sidecar, and its connection to another one has not broken yet.
func TestAcquire_LaterRequestTimedOut_DoesNotQueueAgain(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		holder, waiter := acquire(lease.Locks, "l", "holder"), acquire(lease.Locks, "l", "waiter")
		if out, err := s.Do(t.Context(), holder); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		waiter.Given = lease.GivenLease
		first := make(chan lease.Code, 1)
		go func() {
			out, _ := s.Acquire(t.Context(), waiter, time.Minute)
			first <- out.Code
		}()
		time.Sleep(time.Second)
		again := waiter
		again.Attempt = 2
		out, err := s.Acquire(t.Context(), again, time.Second)
		if err != nil || out.Code != lease.WaitTimeout {
			t.Fatalf("%+v %v", out, err)
		}
		if code := <-first; code != lease.WaitTimeout {
			t.Errorf("the earlier request: %q", code)
		}
		if standing, _ := g.state.PlaceOf(lease.Locks, "l", waiter.Lease); standing != lease.Absent {
			t.Errorf("standing %v after wait_timeout", standing)
		}
	})
}

// During an outage clients give up and try again. A goroutine for each of these requests would use
// up memory and processors.
func TestAcquire_DisconnectedWithoutLeader_LeavesNothing(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		if _, err := s.Do(t.Context(), acquire(lease.Locks, "l", "holder")); err != nil {
			t.Fatal(err)
		}
		g.down.Store(true)
		s.cfg.Go = func(func()) bool {
			t.Error("a goroutine was started for a client that is gone")
			return false
		}
		c := acquire(lease.Elections, "e", "chief")
		for what, call := range map[string]func(context.Context) error{
			"acquire":  func(ctx context.Context) error { _, err := s.Acquire(ctx, c, time.Minute); return err },
			"campaign": func(ctx context.Context) error { _, err := s.Do(ctx, c); return err },
			"hold":     func(ctx context.Context) error { _, _, err := s.Hold(ctx, c, -1); return err },
		} {
			ctx, disconnect := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, disconnect)
			if made, ok := errors.AsType[*replica.Error](call(ctx)); !ok || made.Code != replica.NoLeader {
				t.Errorf("%s: %v", what, made)
			}
		}
	})
}

// A sidecar is cut off. Its client releases the lock elsewhere, and later takes it, or another one, with the
// same lease. The hold must not take the new grant for its own.
func TestHold_LeaseGrantedAgainElsewhere_IsLost(t *testing.T) {
	for _, name := range []string{"l", "another"} {
		withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
			c := acquire(lease.Locks, "l", "holder")
			h, _, err := s.Hold(t.Context(), c, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer h.End(Ending{})
			g.down.Store(true)
			other := newElsewhere(t, g)
			other.do(release(c), lease.OK)
			time.Sleep(lease.RememberEnded + time.Second)
			other.open()
			again := acquire(lease.Locks, name, "holder")
			again.Attempt = 2
			other.do(again, lease.OK)
			g.down.Store(false)
			time.Sleep(c.TTL / 2)
			synctest.Wait()
			if now := h.State(); now.Lost == "" {
				t.Errorf("%s: %+v", name, now)
			}
		})
	}
}

// elsewhere applies commands as another sidecar, which reaches the group.
type elsewhere struct {
	t       *testing.T
	g       *memoryGroup
	session lease.SessionID
	seq     uint64
}

func newElsewhere(t *testing.T, g *memoryGroup) *elsewhere {
	e := &elsewhere{t: t, g: g}
	e.open()
	return e
}

func (e *elsewhere) open() {
	e.session = e.g.apply(&lease.Command{Op: lease.OpOpenSession, Node: "another sidecar", Nonce: e.seq + 1000}).Session
}

func (e *elsewhere) do(c lease.Command, want lease.Code) lease.Result {
	e.t.Helper()
	e.seq++
	c.Identity = lease.Identity{Session: e.session, Seq: e.seq, Low: e.seq}
	res := e.g.apply(&c)
	if res.Code != want {
		e.t.Fatalf("%v: %+v", c.Op, res)
	}
	return res
}

// TestHold_LeaseWaitsAgainElsewhere_IsLost is TestHold_LeaseGrantedAgainElsewhere_IsLost with a lease that waits:
//
//  1. A sidecar is cut off. It has a hold of x, with a TTL of an hour.
//  2. Through another sidecar, the client releases the lock. A minute later y takes it.
//  3. The client asks for the lock again with the same lease, and waits behind y.
//  4. The first sidecar reaches the group again. Its renewals are answered "waiting". It takes each of them for
//     an early answer that came late, and goes on to say "held" for the rest of the hour. y holds the lock.
func TestHold_LeaseWaitsAgainElsewhere_IsLost(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		x, y := acquire(lease.Locks, "l", "x"), acquire(lease.Locks, "l", "y")
		x.TTL, y.TTL = time.Hour, time.Hour
		h, _, err := s.Hold(t.Context(), x, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer h.End(Ending{})
		g.down.Store(true)
		other := newElsewhere(t, g)
		other.do(release(x), lease.OK)
		time.Sleep(lease.RememberEnded + time.Second)
		other.open()
		if res := other.do(y, lease.OK); res.Standing != lease.Holding {
			t.Fatalf("%+v", res)
		}
		x.Wait, x.Attempt = true, 2
		if res := other.do(x, lease.OK); res.Standing != lease.Waiting {
			t.Fatalf("%+v", res)
		}
		g.down.Store(false)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if now := h.State(); now.Standing == lease.Holding {
			t.Errorf("y holds the lock, and the hold of x says held for another %v", now.ValidFor)
		}
	})
}

// TestHold_PlaceOfLaterAttempt_IsNotTakenOver: a hold that waits takes the place of a later request for its own.
//
//  1. y holds the lock. A hold of x waits at a sidecar, which is then cut off.
//  2. The client repeats the request elsewhere. Its wait ends, and so both attempts leave the queue (ADR 2).
//  3. The client asks a third time with the same lease, and gets the lock from y.
//  4. The first sidecar reaches the group again. A renewal says "holding", and so its stream says "held". But the
//     place has only the third attempt.
//  5. The sidecar is cut off again. The third stream is closed, which releases the lock. z gets it. The first
//     stream is open and says "held" for the rest of the TTL. "Two open streams can share a lease. It is released
//     when both are closed" (ADR 10).
func TestHold_PlaceOfLaterAttempt_IsNotTakenOver(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		x, y, z := acquire(lease.Locks, "l", "x"), acquire(lease.Locks, "l", "y"), acquire(lease.Locks, "l", "z")
		x.TTL, y.TTL = time.Hour, time.Hour
		other := newElsewhere(t, g)
		other.do(y, lease.OK)
		h, out, err := s.Hold(t.Context(), x, -1)
		if err != nil || out.Standing != lease.Waiting {
			t.Fatalf("%+v %v", out, err)
		}
		defer h.End(Ending{})
		synctest.Wait()
		g.down.Store(true)
		x.Wait, x.Hold = true, true
		x.Attempt = 2
		other.do(x, lease.OK)
		end := lease.Command{Op: lease.OpEndWait, Space: lease.Locks, Name: "l", Lease: x.Lease, Attempt: 2}
		other.do(end, lease.WaitTimeout)
		x.Attempt = 3
		other.do(x, lease.OK)
		other.do(release(y), lease.OK)
		if res := other.do(x, lease.OK); res.Standing != lease.Holding {
			t.Fatalf("%+v", res)
		}
		g.down.Store(false)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		said := h.State()
		g.down.Store(true)
		end.Op, end.Attempt, end.Told = lease.OpDisconnect, 3, true
		other.do(end, lease.OK)
		if res := other.do(z, lease.OK); res.Standing != lease.Holding {
			t.Fatalf("%+v", res)
		}
		if now := h.State(); now.Standing == lease.Holding {
			t.Errorf("z holds the lock, and the hold of x says held for another %v (before: %+v)", now.ValidFor, said)
		}
	})
}

// TestAcquire_ConnectionCut_RepeatKeepsPlace: a load balancer ends the connection, and the client asks
// again with the same lease.
func TestAcquire_ConnectionCut_RepeatKeepsPlace(t *testing.T) {
	withService(t, func(t *testing.T, _ *memoryGroup, s *Service) {
		holder := acquire(lease.Locks, "l", "holder")
		if out, err := s.Do(t.Context(), holder); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		first, second := acquire(lease.Locks, "l", "first"), acquire(lease.Locks, "l", "second")
		first.Given = lease.GivenLease
		granted := make(chan string, 2)
		ask := func(ctx context.Context, c lease.Command) {
			if out, err := s.Acquire(ctx, c, time.Hour); err == nil && out.Standing == lease.Holding {
				granted <- c.Owner
			}
		}
		ctx, cut := context.WithCancelCause(t.Context())
		go ask(ctx, first)
		time.Sleep(time.Second)
		go ask(t.Context(), second)
		time.Sleep(time.Minute)
		cut(ErrCutOff)
		time.Sleep(3 * time.Second)
		first.Attempt++
		go ask(t.Context(), first)
		time.Sleep(time.Second)
		s.Do(t.Context(), release(holder))
		if who := <-granted; who != first.Owner {
			t.Errorf("%s has the lock", who)
		}
		s.Do(t.Context(), release(first))
		<-granted
	})
}
