package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// P9: a command that comes again, also late, has no effect of its own.
func TestDelayedDuplicateHasNoEffect(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for i, h := range w.hosts {
			ctx, group := within(20*time.Second), h.up().replication()
			propose := func(c lease.Command) (lease.Result, error) {
				p := replica.Proposal{Command: lease.Append(nil, &c)}
				return p.Await(ctx, func(p *replica.Proposal) error {
					return group.Propose(group.Cluster(), p, replica.RankOf(&c))
				})
			}
			session, err := propose(lease.Command{Op: lease.OpOpenSession, Node: "test", Nonce: uint64(i + 1)})
			if err != nil || session.Code != lease.OK {
				t.Fatalf("%+v %v", session, err)
			}
			c := lockCommand("l", h.name, 30*time.Second, 1)
			c.Identity = lease.Identity{Session: session.Session, Seq: 1, Low: 1}
			first, err := propose(c)
			if err != nil || first.Standing != lease.Holding {
				t.Fatalf("%+v %v", first, err)
			}
			again, err := propose(c)
			if err != nil || again.Index != first.Index || again.Token != first.Token {
				t.Errorf("doubled: %+v, at first %+v", again, first)
			}
			w.transfer()
			w.ready()
			w.eventually(20*time.Second, "a connection to the new leader", func() bool {
				again, err = propose(c)
				return err == nil
			})
			if again.Index != first.Index || again.Remaining != first.Remaining {
				t.Errorf("doubled at the next leader: %+v", again)
			}
			release := lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: "l", Lease: c.Lease}
			release.Identity = lease.Identity{Session: session.Session, Seq: 2, Low: 2} // the answer to the first has been had
			if out, err := propose(release); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
			late, err := propose(c)
			if err != nil || late.Code != lease.StaleCommand {
				t.Errorf("a late duplicate: %+v %v", late, err)
			}
			if info := w.look("l"); info.HolderCount != 0 {
				t.Error("a late duplicate took the lock")
			}
		}
	})
}

// P9: a retry with the same lease, through another sidecar, after an answer that was lost, has one
// effect.
func TestRetryAfterAnUnknownOutcomeHasOneEffect(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for i, who := range []string{"a", "b", "c", "d"} {
			f := w.follower()
			w.mustHold(f, lockCommand("warm"+who, "warm"+who, time.Minute, 9)) // a session is there
			for _, other := range w.others(f) {                                // the answer is lost on every way
				w.net.Cut(other, f.name)
			}
			out, err := f.up().Acquire(within(600*time.Millisecond), lockCommand("l", who, time.Minute, uint64(2*i)), 0)
			w.net.HealAll()
			if codeOf(err) != OutcomeUnknown {
				t.Fatalf("without an answer: %+v %v", out, err)
			}
			w.ready()
			if out := w.mustHold(w.hosts[i%3], lockCommand("l", who, time.Minute, uint64(2*i+1))); out.Created {
				t.Error("the first attempt had no effect, so this tells nothing")
			}
			w.mustRelease(f, "l", who)
		}
		grants := 0
		for _, e := range w.ledger.replay(nil).events {
			if e.Kind == lease.EventGranted && e.Name == "l" {
				grants++
			}
		}
		if grants != 4 {
			t.Errorf("%d grants to 4 callers", grants)
		}
	})
}

// A sidecar that said nothing for long finds its session gone, and its caller hears nothing of
// that.
func TestSidecarThatWasSilentForLongGoesOn(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		l, f := w.leader(), w.follower()
		w.mustHold(f, lockCommand("a", "before", time.Hour, 1))
		w.mustHold(l, lockCommand("b", "busy", 30*time.Second, 1))
		before := l.up().Counts().Sessions
		for range 13 { // ticks, for the cluster's time to pass
			w.sleep(5 * time.Second)
			w.mustRenew(l, "b", "busy")
		}
		if l.up().Counts().Sessions >= before {
			t.Error("the session outlived its time")
		}
		w.mustHold(f, lockCommand("c", "after", time.Minute, 1))
	})
}
