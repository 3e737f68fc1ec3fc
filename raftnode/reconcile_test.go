package raftnode

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// The Raft leader's view of member health is always slightly out of date. These tests crash a voter at various
// moments during a membership change. If the nodes that stayed alive throughout could elect a leader before the
// change, they must be able to do so afterward.
//
// No check can help if a node fails between its acknowledgment and the write of the change. Both happen at the same
// instant of fake time, so a test whose fault may fall on that instant calls synctest.Wait first.

// checkGrantsLock fails the test unless the host grants a free lock.
func (tc *testCluster) checkGrantsLock(h *testHost, after string) {
	tc.t.Helper()
	out, err := h.runningNode().Acquire(timeoutCtx(10*time.Second), lockCommand("free", "next", time.Hour, 1), 0)
	if err != nil || out.State != lease.ClaimHolding {
		c, _ := h.runningNode().replica.Instance().Configuration()
		tc.t.Errorf("%s: no lock is granted: %v, %v; by the log %d vote: %+v", after, out.Code, err, replica.CountVoters(c),
			c.Servers)
	}
}

func forEachDelay(t *testing.T, from, to, step time.Duration, f func(t *testing.T, delay time.Duration)) {
	var delays []time.Duration
	for delay := from; delay <= to; delay += step {
		delays = append(delays, delay)
	}
	for _, delay := range selectCases(delays) {
		t.Run(fmt.Sprint(delay), func(t *testing.T) { f(t, delay) })
	}
}

// A voter is dead, and the non-voter that should replace it becomes unreachable too. The two remaining voters are a
// quorum of three, but would not be a quorum of four.
func TestReconcile_NonVoterLostBeforePromotion_IsNotPromoted(t *testing.T) {
	forEachDelay(t, 4200*time.Millisecond, 5*time.Second, 200*time.Millisecond, func(t *testing.T, delay time.Duration) {
		runCluster(t, 4, func(tc *testCluster) {
			tc.awaitRoles(20*time.Second, 3, 1, 0)
			nonVoter := tc.hostWithRole(NonVoter)
			tc.hostWithRole(Voter).crash()
			tc.sleep(delay)
			synctest.Wait()
			tc.isolate(nonVoter) // a lost machine does not close its connections
			tc.sleep(time.Minute)
			if tc.leader() == nil {
				t.Fatal("no leader a minute after the non-voter vanished")
			}
			tc.checkGrantsLock(tc.leader(), "a minute after the non-voter vanished")
		}, withThreeVoters(1), func(tc *testCluster) { tc.timing = LANTiming })
	})
}

// The Raft leader's disk stalls shortly before a promotion is due. The non-voter still responds at that time, but
// becomes unreachable before the leader can write the change.
func TestReconcile_NonVoterLostWhileLeaderStalls_IsNotPromoted(t *testing.T) {
	forEachDelay(t, 4200*time.Millisecond, 4800*time.Millisecond, 200*time.Millisecond, func(t *testing.T, delay time.Duration) {
		var stall leaderDiskStall
		runCluster(t, 4, func(tc *testCluster) {
			tc.awaitRoles(20*time.Second, 3, 1, 0)
			nonVoter, leader := tc.hostWithRole(NonVoter), tc.leader()
			tc.hostWithRole(Voter).crash()
			tc.sleep(delay)
			stall.next.Store(true)
			leader.acquireAsync(timeoutCtx(10*time.Second), lockCommand("a", "slow", time.Hour, 1), 0)
			tc.sleep(2 * time.Second)
			tc.isolate(nonVoter)
			tc.sleep(time.Minute)
			tc.checkGrantsLock(leader, "a minute after the non-voter vanished")
		}, withThreeVoters(1), stall.install, func(tc *testCluster) { tc.timing = LANTiming })
	})
}

// One of three voters crashes. A moment later, an administrator tries to remove one that is running. That is
// rejected, because both remaining voters are needed for a quorum.
func TestRemoveMember_RightAfterCrash_KeepsQuorum(t *testing.T) {
	for timing, to := range map[Timing]time.Duration{LANTiming: time.Second, WANTiming: 2100 * time.Millisecond} {
		forEachDelay(t, 100*time.Millisecond, to, 450*time.Millisecond, func(t *testing.T, delay time.Duration) {
			runCluster(t, 3, func(tc *testCluster) {
				leader := tc.leader()
				var others []*testHost
				for _, h := range tc.hosts {
					if h != leader {
						others = append(others, h)
					}
				}
				tc.sleep(5 * time.Second)
				others[0].crash()
				tc.sleep(delay)
				if err := leader.runningNode().RemoveMember(timeoutCtx(20*time.Second), string(others[1].runningNode().raftID())); err != ErrWouldLoseQuorum {
					t.Errorf("remove %s: %v", others[1].name, err)
				}
				tc.sleep(time.Minute)
				tc.checkGrantsLock(leader, "a minute later")
			}, withThreeVoters(0), func(tc *testCluster) { tc.timing = timing })
		})
	}
}

// A single-node cluster grows to three, and one of the new nodes fails permanently soon after joining.
func TestReconcile_NewMemberDies_ClusterSurvives(t *testing.T) {
	forEachDelay(t, 2*time.Second, 3*time.Second, 200*time.Millisecond, func(t *testing.T, delay time.Duration) {
		runCluster(t, 1, func(tc *testCluster) {
			first := tc.hosts[0]
			tc.mustAcquire(first, lockCommand("a", "first", time.Hour, 1))
			for i := 2; i <= 3; i++ {
				tc.joinNode(fmt.Sprint("n", i), nil)
			}
			dies := tc.hosts[1]
			if tc.hosts[2].runningNode().raftID() < dies.runningNode().raftID() { // the lowest ID is promoted first
				dies = tc.hosts[2]
			}
			tc.sleep(delay)
			synctest.Wait()
			dies.crash()
			tc.sleep(time.Minute)
			tc.checkGrantsLock(first, "a minute after a new sidecar died")
		}, func(tc *testCluster) { tc.timing = LANTiming; tc.configure = func(c *Config) { c.MaxVoters = 3 } })
	})
}

// joinNode starts a new node that requests to join a cluster of three voters.
func (tc *testCluster) joinNode(name string, configure func(*Config)) *testHost {
	h := &testHost{cluster: tc, name: name, clock: newSkewedClock(1), dir: filepath.Join(tc.root, name), configureDeps: tc.configureDeps, configure: func(c *Config) {
		c.BootstrapExpect, c.MaxVoters, c.JoinOnly = 3, 3, true
		if configure != nil {
			configure(c)
		}
	}}
	tc.hosts = append(tc.hosts, h)
	h.start()
	return h
}

// A non-voter becomes unreachable, and a voter leaves a moment later. A running non-voter must replace it.
func TestReconcile_NonVoterLost_AnotherIsPromoted(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 2, 0)
		tc.sleep(2 * membership.PromotionStablePeriod)
		var gone *testHost
		for _, h := range tc.hosts { // promotion prefers the lowest ID
			if tc.roles()[h.name] == NonVoter && (gone == nil || h.runningNode().raftID() < gone.runningNode().raftID()) {
				gone = h
			}
		}
		leaves := tc.hostWithRole(Voter)
		tc.isolate(gone)
		if err := leaves.runningNode().Leave(timeoutCtx(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if c, _ := tc.leader().runningNode().replica.Instance().Configuration(); replica.IsVoter(c, gone.runningNode().raftID()) {
			t.Errorf("the lost non-voter was promoted to replace the voter that left: %+v", c.Servers)
		}
	}, withThreeVoters(2), func(tc *testCluster) { tc.timing = LANTiming })
}
