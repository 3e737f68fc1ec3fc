//go:build e2e

// These slower tests cover a node's status, alarms and readiness.

package raftnode

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
)

// The node's peer port is open, but the Raft leader gets no response from it.
func TestStatus_DiskHangs_ReportsNoOtherCause(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		h.stop()
		h.disk = newSimDisk(1)
		h.start()
		tc.awaitReady()
		defer tc.startWriteLoad()()
		h.disk.extraLatency.Store(int64(20 * time.Second))
		tc.sleep(5 * time.Second)
		for range 12 {
			tc.sleep(time.Second)
			for _, o := range tc.hosts {
				says := o.runningNode().Status().Health
				if len(says.Problems) != 1 || !strings.HasPrefix(says.Problems[0], h.name+": the disk containing "+h.dir+" is stalled") {
					t.Fatalf("%s: got health %+v, want a stalled disk as the only cause", o.name, says)
				}
			}
		}
		h.disk.extraLatency.Store(0)
		tc.eventually(time.Minute, "all is well", func() bool { return tc.leader().runningNode().Status().Health.State == Healthy })
	})
}

// The followers respond to heartbeats, so the Raft leader starts the change, but they cannot store it.
func TestStatus_MembershipChangeTimesOut_RaisesAlarmTemporarily(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.restartWithDisks(func(int) *simDisk { return newSimDisk(1) })
		tc.awaitReady()
		voters, leader := slices.Clone(tc.hosts), tc.leader()
		setLatency := func(d time.Duration) {
			for _, h := range voters {
				if h != leader {
					h.disk.extraLatency.Store(int64(d))
				}
			}
		}
		isRaised := func() bool { return hasAlarm(leader.runningNode(), alarm.ReconfigurationFailed) }
		tc.sleep(10 * time.Second)
		setLatency(8 * time.Second)
		tc.joinNode("new", func(c *Config) { c.NonVoters = 1 })
		tc.eventually(time.Minute, "the alarm", isRaised)
		setLatency(0)
		tc.eventually(2*alarm.RecurrenceWindow, "the alarm to clear", func() bool { return !isRaised() })
	}, withThreeVoters(1), func(tc *testCluster) { tc.timing = LANTiming })
}

// /readyz and `sidelock status` agree at every moment after a restart. A node without data is ready as a proxy, and
// its replica catches up later, when it becomes a member.
func TestReady_ReplicaCatchesUpLater_StatusAgrees(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		wiped := tc.follower()
		wiped.crash()
		wiped.startWithEmptyDisk()
		for range 20_000 {
			tc.sleep(time.Millisecond)
			if st := wiped.runningNode().Status(); st.Ready && strings.Contains(st.Health.Message, "has not caught up") {
				t.Fatalf("the node is ready, but reports %q", st.Health.Message)
			}
		}
		if role := tc.roles()[wiped.name]; role != Voter {
			t.Errorf("it is a %s", role)
		}
	})
}

// The Raft leader does not notice that the node's predecessor is gone until its next health check.
func TestReady_DataLost_BlocksRolloutUntilPromoted(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for round := range 10 {
			tc.awaitRoles(20*time.Second, 3, 0, 0)
			wiped := tc.follower()
			wiped.stop()
			tc.sleep(time.Second + time.Duration(round)*50*time.Millisecond)
			wiped.startWithEmptyDisk()
			tc.eventually(20*time.Second, "it is settled", func() bool {
				st := wiped.runningNode().Status()
				return st.Ready && st.RolloutBlocker == ""
			})
			if role := tc.roles()[wiped.name]; role != Voter {
				t.Fatalf("round %d: it is a %s", round, role)
			}
		}
	}, withThreeVoters(0), func(tc *testCluster) { tc.timing = LANTiming })
}
