//go:build e2e

package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The lagging voter keeps responding, so it never counts as dead.
func TestLaggingVoter_IsReplacedByNonVoter(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 2, 0)
		leader, behind := tc.leader(), tc.hostWithRole(Voter)
		defer tc.startWriteLoad()()
		tc.sleep(5 * time.Second)
		tc.throttleHost(behind)
		for _, h := range tc.hosts {
			tc.eventually(15*time.Second, h.name+" names the path", func() bool {
				st := h.runningNode().Status()
				return st.HealthyVoters == 2 && st.FailureTolerance == 0 && st.Health.State == Degraded &&
					strings.Contains(st.Health.Text(), behind.name+" responds but lags behind the log: ")
			})
		}
		took := tc.eventually(30*time.Second, "a non-voter replaces the lagging voter", func() bool {
			st := leader.runningNode().Status()
			return tc.roles()[behind.name] == NonVoter && st.Voters == 3 && st.HealthyVoters == 3
		})
		t.Logf("replaced after %v more", took)
		tc.hostWithRole(Voter).crash()
		tc.mustAcquire(leader, lockCommand("free", "next", time.Minute, 1))
		for range 60 {
			tc.sleep(time.Second)
			if tc.roles()[behind.name] != NonVoter || tc.leader() != leader {
				t.Fatalf("it votes again, or the Raft leader changed: %v", tc.roles())
			}
		}
	}, withThreeVoters(2))
}

// A fault on another node must not remove an application from its load balancer, even if its sidecar has just
// started.
func TestLaggingVoter_NoReplacement_AllStayReady(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		behind := tc.follower()
		defer tc.startWriteLoad()()
		tc.throttleHost(behind)
		tc.eventually(15*time.Second, "the leader reports two healthy voters", func() bool { return tc.leader().runningNode().Status().HealthyVoters == 2 })
		tc.sleep(2 * time.Second) // let all nodes learn of it
		for range 100 {
			tc.sleep(200 * time.Millisecond)
			for _, h := range tc.hosts {
				if st := h.runningNode().Status(); !st.Ready || h != behind && st.HealthyVoters != 2 || st.Voters != 3 {
					t.Fatalf("%s: ready %v, %d of %d voters: %s", h.name, st.Ready, st.HealthyVoters, st.Voters, st.Health.Text())
				}
			}
		}
		behind.stop()
		tc.sleep(10 * time.Second)
		behind.start()
		tc.eventually(10*time.Second, "it is ready, and names itself as unsettled", func() bool {
			st := behind.runningNode().Status()
			return st.Ready && strings.HasPrefix(st.RolloutBlocker, behind.name)
		})
		tc.mustAcquire(behind, lockCommand("free", "next", time.Minute, 1))
	})
}

// A voter's restart in a busy cluster changes neither the membership nor the members' reported health.
func TestLaggingVoter_Restart_ChangesNothing(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 1, 0)
		defer tc.startWriteLoad()()
		tc.sleep(5 * time.Second)
		voter, before := tc.hostWithRole(Voter), tc.roles()
		voter.stop()
		tc.sleep(time.Second)
		voter.start()
		for range 500 {
			tc.sleep(20 * time.Millisecond)
			for _, h := range tc.hosts {
				if st := h.runningNode().Status(); st.HealthyVoters != 3 && h.runningNode().peers.View() != nil {
					t.Fatalf("%s: %s", h.name, st.Health.Text())
				}
			}
		}
		if now := tc.roles(); fmt.Sprint(now) != fmt.Sprint(before) {
			t.Errorf("%v, and before %v", now, before)
		}
	}, withThreeVoters(1))
}

// The voter was only briefly unreachable, but its snapshot takes a long time to transfer.
func TestLaggingVoter_InstallingSnapshot_IsNotReplaced(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 1, 0)
		tc.fillWithLargeLocks(600, time.Hour)
		voter := tc.hostWithRole(Voter)
		tc.isolate(voter)
		tc.acquireAndRelease(tc.leader(), 100)
		tc.sleep(3 * time.Second) // a snapshot is taken and the log is compacted
		tc.net.HealAll()
		for _, o := range tc.otherHostNames(voter) {
			tc.net.LimitBandwidth(o, voter.name, 80_000)
			tc.net.ResetConns(o, voter.name)
		}
		end := tc.leader().lastIndex()
		took := tc.eventually(2*time.Minute, "it has caught up", func() bool {
			if tc.roles()[voter.name] != Voter {
				t.Fatal("it was replaced")
			}
			return voter.lastIndex() >= end
		})
		if took < 20*time.Second {
			t.Errorf("it took only %v", took)
		}
	}, withThreeVoters(1), func(tc *testCluster) {
		tc.tune = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 64, 16 }
	})
}
