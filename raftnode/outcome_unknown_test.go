package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A command that has been proposed may still be applied, and the error reports that, whichever node proposed it
// (P10).
func TestAcquire_ProposedWithoutQuorum_OutcomeIsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, timeout := range []time.Duration{50 * time.Millisecond, 3 * time.Second} { // before and after the leader steps down
			l, f := tc.leader(), tc.follower()
			name := []string{"a", "b"}[i]
			tc.mustAcquire(l, lockCommand("warm"+name, "warm"+name, time.Hour, 1))
			tc.mustAcquire(f, lockCommand("warm2"+name, "warm2"+name, time.Hour, 1))
			tc.isolate(l)
			if _, err := l.runningNode().Acquire(timeoutCtx(timeout), lockCommand(name, name, time.Minute, 1),
				0); errorCode(err) != CodeOutcomeUnknown {
				t.Errorf("proposed by a leader without a majority, after %v: %v", timeout, err)
			}
			tc.net.HealAll()
			tc.awaitReady()
		}
	})
}

// A command that was not yet in a batch when its caller gave up is never applied, and the error reports that (P10).
func TestAcquire_CanceledBeforeProposal_HasNoEffect(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l := tc.leader()
		tc.mustAcquire(l, lockCommand("warm", "warm", time.Minute, 1))
		l.clock.freeze()
		tc.sleep(time.Second)
		_, err := l.runningNode().Acquire(timeoutCtx(time.Second), lockCommand("l", "late", time.Minute, 1), 0)
		if c := errorCode(err); c != CodeNoLeader {
			t.Errorf("got %v, want NoLeader", err)
		}
		l.clock.thaw()
		tc.sleep(2 * time.Second)
		if got := tc.appliedLog.replay(nil).filterResults(func(c *lease.Command) bool { return c.Name == "l" }); len(got) > 0 {
			t.Errorf("it happened: %+v", got)
		}
	})
}

// A request to a node that has no cluster or cannot reach a leader has no effect (P10).
func TestAcquire_NoLeader_HasNoEffect(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("warm", "warm", time.Minute, 1))
		for _, h := range tc.hosts {
			tc.isolate(h)
		}
		tc.sleep(2 * time.Second)
		for _, h := range tc.hosts {
			_, err := h.runningNode().Acquire(timeoutCtx(2*time.Second), lockCommand("l", h.name, time.Minute, 1), time.Second)
			if errorCode(err) != CodeNoLeader {
				t.Errorf("%s: %v", h.name, err)
			}
		}
		tc.net.HealAll()
		tc.awaitReady()
		tc.sleep(time.Second)
		if got := tc.appliedLog.replay(nil).filterResults(func(c *lease.Command) bool { return c.Name == "l" }); len(got) > 0 {
			t.Errorf("it happened: %+v", got)
		}
	})
}

// The response to a campaign arrives after its lease has expired and another candidate has been elected. It must not
// report "leading".
func TestCampaign_ResponseAfterDeadline_IsRetried(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
		campaign := func(who string, ttl time.Duration) lease.Command {
			c := lockCommand("e", who, ttl, 0)
			c.Kind, c.Wait = lease.KindElection, true
			return c
		}
		leader := tc.leader()
		tc.mustAcquire(proxy, lockCommand("l", "first", time.Minute, 1)) // opens a session
		tc.net.Delay(leader.name, proxy.name, 1300*time.Millisecond)
		late := make(chan locks.TimedResult)
		go func() { late <- tc.mustSubmit(proxy, campaign("late", time.Second)) }()
		tc.sleep(100 * time.Millisecond)
		tc.mustSubmit(leader, campaign("next", time.Minute))
		if out := <-late; out.Code != lease.LeaseEnded {
			t.Errorf("got code %q, state %d, valid for %v; want LeaseEnded", out.Code, out.State, out.ValidFor)
		}
	})
}
