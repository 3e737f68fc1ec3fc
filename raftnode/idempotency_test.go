package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// A duplicate command has no effect, even if it arrives late (P9).
func TestIdempotent_DelayedDuplicate_HasNoEffect(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, h := range tc.hosts {
			ctx, group := timeoutCtx(20*time.Second), h.runningNode().replicatedState()
			propose := func(c lease.Command) (lease.Result, error) {
				p := replica.Proposal{Command: lease.AppendMessage(nil, &c)}
				return p.SubmitAndWait(ctx, func(p *replica.Proposal) error {
					return group.Propose(group.ClusterID(), p, replica.QueueOptionsFor(&c))
				})
			}
			session, err := propose(lease.Command{Op: lease.OpOpenSession, NodeName: "test", SessionNonce: uint64(i + 1)})
			if err != nil || session.Code != lease.OK {
				t.Fatalf("%+v %v", session, err)
			}
			c := lockCommand("l", h.name, 30*time.Second, 1)
			c.CommandID = lease.CommandID{Session: session.Session, Seq: 1, MinPendingSeq: 1}
			first, err := propose(c)
			if err != nil || first.State != lease.ClaimHolding {
				t.Fatalf("%+v %v", first, err)
			}
			again, err := propose(c)
			if err != nil || again.Index != first.Index || again.Token != first.Token {
				t.Errorf("doubled: %+v, at first %+v", again, first)
			}
			tc.transferLeadership()
			tc.awaitReady()
			tc.eventually(20*time.Second, "a connection to the new leader", func() bool {
				again, err = propose(c)
				return err == nil
			})
			if again.Index != first.Index || again.RemainingTTL != first.RemainingTTL {
				t.Errorf("the next leader executed the duplicate again: %+v", again)
			}
			release := lease.Command{Op: lease.OpRelease, Kind: lease.KindLock, Name: "l", Lease: c.Lease}
			release.CommandID = lease.CommandID{Session: session.Session, Seq: 2, MinPendingSeq: 2} // acknowledges the first response
			if out, err := propose(release); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
			late, err := propose(c)
			if err != nil || late.Code != lease.StaleCommand {
				t.Errorf("a late duplicate: %+v %v", late, err)
			}
			if info := tc.lockInfo("l"); info.HolderCount != 0 {
				t.Error("a late duplicate took the lock")
			}
		}
	})
}

// After a lost response, a retry with the same lease through another sidecar takes effect only once (P9).
func TestIdempotent_RetryAfterUnknownOutcome_AppliesOnce(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, who := range []string{"a", "b", "c", "d"} {
			f := tc.follower()
			tc.mustAcquire(f, lockCommand("warm"+who, "warm"+who, time.Minute, 9)) // opens a session
			for _, other := range tc.otherHostNames(f) {                           // drop the response on every route
				tc.net.Cut(other, f.name)
			}
			out, err := f.runningNode().Acquire(timeoutCtx(600*time.Millisecond), lockCommand("l", who, time.Minute, uint64(2*i)), 0)
			tc.net.HealAll()
			if errorCode(err) != CodeOutcomeUnknown {
				t.Fatalf("without a response: got %+v, %v; want OutcomeUnknown", out, err)
			}
			tc.awaitReady()
			if out := tc.mustAcquire(tc.hosts[i%3], lockCommand("l", who, time.Minute, uint64(2*i+1))); out.Created {
				t.Error("the first attempt had no effect, so the test is inconclusive")
			}
			tc.mustRelease(f, "l", who)
		}
		grants := 0
		for _, e := range tc.appliedLog.replay(nil).events {
			if e.Type == lease.EventGranted && e.Name == "l" {
				grants++
			}
		}
		if grants != 4 {
			t.Errorf("%d grants to 4 callers", grants)
		}
	})
}

// A sidecar that has been idle for a long time finds that its session has expired. Its client does not notice.
func TestDedupSession_Expired_IsReopenedTransparently(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(f, lockCommand("a", "before", time.Hour, 1))
		tc.mustAcquire(l, lockCommand("b", "busy", 30*time.Second, 1))
		before := l.runningNode().StateCounts().DedupSessions
		for range 13 { // advance cluster time
			tc.sleep(5 * time.Second)
			tc.mustRenew(l, "b", "busy")
		}
		if l.runningNode().StateCounts().DedupSessions >= before {
			t.Error("the session outlived its time")
		}
		tc.mustAcquire(f, lockCommand("c", "after", time.Minute, 1))
	})
}
