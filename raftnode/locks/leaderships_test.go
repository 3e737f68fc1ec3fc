package locks

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

func TestLateAnswerDoesNotBringALeadBack(t *testing.T) {
	const s = time.Second
	l := NewLeaderships()
	l.set("e", "lease", 7, 100*s, 110*s)
	l.end("e", "lease", 105*s)
	l.set("e", "lease", 7, 104*s, 114*s) // sent before it was given up
	if _, ok := l.longest("e", 106*s); ok {
		t.Error("a renewal that was overtaken brought it back")
	}
	l.removeExpired(114 * s)
	l.set("e", "lease", 7, 105*s, 115*s)
	if _, ok := l.longest("e", 114*s); ok {
		t.Error("it was forgotten too soon")
	}
	l.set("e", "lease", 8, 106*s, 116*s) // a later grant
	if one, ok := l.longest("e", 110*s); !ok || one.token != 8 {
		t.Errorf("a new grant is not seen: %+v", one)
	}
	l.set("e", "lease", 8, 107*s, 115*s)
	if one, _ := l.longest("e", 110*s); one.until != 116*s {
		t.Errorf("a deadline moved back to %v", one.until)
	}
	if _, ok := l.longest("e", 116*s); ok {
		t.Error("a lead outlives its deadline")
	}
	l.removeExpired(170 * s)
	if len(l.leading)+len(l.tombstones) != 0 {
		t.Errorf("%d that lead and %d that are gone are left", len(l.leading), len(l.tombstones))
	}
}

// TestLeadsOutliveAnOlderState: a new member begins with a snapshot, which knows nothing of what
// was granted after it.
func TestLeadsOutliveAnOlderState(t *testing.T) {
	const now, later = time.Second, time.Hour
	g := newMemoryGroup()
	session := g.apply(&lease.Command{Op: lease.OpOpenSession, Node: "n", Nonce: 1}).Session
	apply := func(c lease.Command) lease.Result {
		t.Helper()
		c.Session, c.Seq = session, g.state.Index()
		res := g.apply(&c)
		if res.Code != lease.OK {
			t.Fatalf("%+v", res)
		}
		return res
	}
	l := NewLeaderships()
	l.set("e", acquire(lease.Elections, "", "leads").Lease, apply(acquire(lease.Elections, "e", "leads")).Token, 0, later)
	l.set("f", acquire(lease.Elections, "", "resigns").Lease, apply(acquire(lease.Elections, "f", "resigns")).Token, 0,
		later)
	apply(release(acquire(lease.Elections, "f", "resigns")))
	l.set("g", acquire(lease.Elections, "", "came later").Lease, g.state.LastToken()+1, 0, later)
	l.Restored(g.state, now)
	for election, want := range map[string]bool{"e": true, "f": false, "g": true} {
		if _, leads := l.longest(election, now); leads != want {
			t.Errorf("after the state came, somebody leads %s: %v", election, leads)
		}
	}
}

// TestEndsOfLeadsCostTheSameHoweverManyThereWere: they are noted where entries are applied.
func TestEndsOfLeadsCostTheSameHoweverManyThereWere(t *testing.T) {
	l := NewLeaderships()
	for i := range 100_000 {
		id := lease.ID(fmt.Sprint(i))
		l.set("e", id, lease.Token(i+1), 0, time.Hour)
		l.end("e", id, time.Second)
	}
	l.set("e", "now", 1<<40, 2*time.Second, time.Hour)
	if n := len(l.leading); n != 1 {
		t.Errorf("an end has %d leads to look at, of which one leads", n)
	}
}

// The renewer renews a lease after its client has sent a resignation, and before that takes effect.
func TestLeads_RenewedDuringResignation_IsNo(t *testing.T) {
	const s = time.Second
	l := NewLeaderships()
	l.set("e", "lease", 7, 100*s, 110*s)
	now := 101 * s
	settled := l.resign(&lease.Command{Op: lease.OpRelease, Space: lease.Elections, Name: "e", Lease: "lease"},
		func() time.Duration { return now })
	l.set("e", "lease", 7, 102*s, 112*s)
	if _, leads := l.longest("e", 102*s); leads {
		t.Error("a candidate leads while its resignation is under way")
	}
	now = 103 * s
	settled()
	l.set("e", "lease", 7, 102*s, 112*s)
	if _, leads := l.longest("e", 103*s); leads {
		t.Error("a candidate that has resigned leads")
	}
	l.set("e", "lease", 7, 104*s, 114*s)
	if _, leads := l.longest("e", 104*s); !leads {
		t.Error("a renewal after a resignation that has come to nothing is ignored")
	}
}

// TestLeads_ResignedThroughPipeline_IsNo: this node's replica is behind, so it has not applied the resignation.
func TestLeads_ResignedThroughPipeline_IsNo(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		g.replica = true
		c := acquire(lease.Elections, "e", "candidate")
		if out, err := s.Do(t.Context(), c); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		if out, err := startAndWait(t.Context(), s, release(c)); err != nil || out.Code != lease.OK {
			t.Fatalf("%+v %v", out, err)
		}
		if _, validFor, leads := s.Leads("e"); leads {
			t.Errorf("the election is free, and its former leader leads for %v", validFor)
		}
	})
}

// TestLeads_CandidateDisconnects_IsNo: the group applies the withdrawal before this sidecar knows it.
func TestLeads_CandidateDisconnects_IsNo(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		if _, err := s.Do(t.Context(), acquire(lease.Locks, "first", "other")); err != nil { // opens a session
			t.Fatal(err)
		}
		ctx, disconnect := context.WithCancel(t.Context())
		withdrawn := false
		g.answering = func(c *lease.Command) {
			switch c.Op {
			case lease.OpAcquire:
				disconnect()
			case lease.OpDisconnect:
				withdrawn = true
				if _, validFor, leads := s.Leads("e"); leads {
					t.Errorf("the election is free, and its former leader leads for %v", validFor)
				}
			}
		}
		_, err := s.Do(ctx, acquire(lease.Elections, "e", "candidate"))
		synctest.Wait()
		if !withdrawn {
			t.Errorf("not withdrawn: %v", err)
		}
	})
}

// goneGroup is the group of an agent that looks for another one.
type goneGroup struct {
	*memoryGroup
	watched atomic.Int32
}

func (g *goneGroup) Admit() error { return &replica.Error{Code: replica.NotReady} }

func (g *goneGroup) Watch(_ replica.Watch, _ Consistency, notify func()) (stop func()) {
	if g.watched.Add(1) < 1000 {
		notify()
	}
	return func() {}
}

func TestWatchLeadership_GroupIsGone_AsksNowAndThen(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		if out, err := s.Do(t.Context(), acquire(lease.Elections, "e", "candidate")); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		gone := &goneGroup{memoryGroup: g}
		s.cfg.Group = gone
		g.watchers.NotifyAll()
		time.Sleep(time.Minute)
		if n := gone.watched.Load(); n == 0 || n > 60 {
			t.Errorf("%d watches in a minute", n)
		}
	})
}
