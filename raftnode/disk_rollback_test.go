package raftnode

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// wantRollbackError waits for the node to report a rollback as a fatal error, and checks that the error explains what
// to do.
func (h *testHost) wantRollbackError() {
	h.cluster.t.Helper()
	select {
	case err := <-h.fatalErrs:
		if !strings.Contains(err.Error(), "`sidelock status`") || !strings.Contains(err.Error(), "rolled back") {
			h.cluster.t.Errorf("it does not say what to do: %v", err)
		}
	case <-time.After(20 * time.Second):
		h.cluster.t.Errorf("the node is still running: %+v", h.runningNode().Status())
	}
}

// A backup from the time when the node was a single-node cluster lists no peers that could reject it, so it would
// elect itself alongside the cluster that has grown since. Any peer that it contacts at startup, or that contacts it,
// must report the rollback before it grants anything.
func TestDiskRollback_SingleNodeBackup_IsDetectedByPeers(t *testing.T) {
	for _, v := range []struct{ join, moved bool }{{false, false}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("join %v, moved %v", v.join, v.moved), func(t *testing.T) {
			runCluster(t, 1, func(tc *testCluster) {
				h := tc.hosts[0]
				backup := tc.copyDisk(h, "backup")
				for i := 2; i <= 3; i++ {
					h := &testHost{cluster: tc, name: fmt.Sprint("n", i), clock: newSkewedClock(1),
						dir: filepath.Join(tc.root, fmt.Sprint("n", i)), configure: func(c *Config) {
							c.BootstrapExpect, c.MaxVoters, c.JoinOnly = 3, 3, true
						}}
					tc.hosts = append(tc.hosts, h)
					h.start()
				}
				tc.awaitRoles(20*time.Second, 3, 0, 0)
				tc.sleep(time.Second)
				h.stop()
				tc.awaitNewLeader(h)
				if v.moved {
					h = &testHost{cluster: tc, name: "moved", clock: newSkewedClock(1)}
					tc.hosts = append(tc.hosts, h)
				}
				h.dir, h.fatalErrs = backup, make(chan error, 1)
				h.configure = func(c *Config) {
					if c.BootstrapExpect, c.MaxVoters = 1, 3; !v.join {
						c.JoinAddrs = nil
					}
				}
				n := h.start()
				granted := make(chan bool, 1)
				go func() {
					_, err := n.Do(timeoutCtx(20*time.Second), lockCommand("a", "one", time.Minute, 1))
					granted <- err == nil
				}()
				h.wantRollbackError()
				h.stop()
				if <-granted {
					t.Error("the node granted a lock independently of the cluster")
				}
			}, func(tc *testCluster) { tc.configure = func(c *Config) { c.MaxVoters = 3 } })
		})
	}
}

// Rollback detection survives a restart of all nodes, because peers persist what they know about each other's
// progress.
func TestDiskRollback_WhileAllNodesDown_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.hostWithRole(Voter)
		h.stop()
		dir := tc.copyDisk(h, "backup")
		h.start()
		tc.awaitReady()
		for i := range 50 {
			tc.mustAcquire(h, lockCommand(fmt.Sprint("x", i), fmt.Sprint("first", i), time.Minute, 1))
		}
		tc.sleep(10 * time.Second)
		for _, o := range tc.hosts {
			o.crash() // the periodically persisted progress must suffice
		}
		h.dir, h.fatalErrs = dir, make(chan error, 1)
		for _, o := range tc.hosts {
			o.start()
		}
		h.wantRollbackError()
	}, withThreeVoters(0))
}

// A virtual machine is reverted to a snapshot of its disk and memory. Going by its identity and boot count, the same
// process continues, but its disk is missing an acknowledged grant. Together with a third node, which was partitioned
// at the time, it would form a quorum.
func TestDiskRollback_VMRevertedWithMemory_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		reverted := tc.hostWithRole(Voter)
		reverted.stop()
		tc.awaitReady()
		backup := tc.copyDisk(reverted, "backup")
		reverted.start()
		tc.awaitReady()
		instance, boot := reverted.runningNode().self.InstanceID, reverted.runningNode().dataDir.BootCount()
		for i := range 3 {
			tc.mustAcquire(tc.leader(), lockCommand(fmt.Sprint("before", i), fmt.Sprint("b", i), time.Hour, 1))
		}
		tc.sleep(2 * time.Second) // let all nodes learn its progress
		leader := tc.leader()
		var third *testHost
		for _, o := range tc.hosts {
			if o != leader && o != reverted {
				third = o
			}
		}
		tc.isolate(third)
		tc.mustAcquire(leader, lockCommand("acked", "first", time.Hour, 1)) // stored only on the two connected nodes
		tc.sleep(time.Second)
		reverted.crash()
		reverted.dir, reverted.fatalErrs = backup, make(chan error, 1)
		reverted.configure = func(c *Config) { c.instanceID = instance }
		leader.crash()
		tc.net.HealAll()
		if n := reverted.start(); n.dataDir.BootCount() != boot {
			t.Fatalf("boot %d, then %d: this is another process", boot, n.dataDir.BootCount())
		}
		reverted.wantRollbackError()
		if tc.leader() != nil {
			t.Error("the reverted node helped to elect a Raft leader that lacks the acknowledged grant")
		}
		reverted.stop()
		leader.start()
	}, withThreeVoters(0))
}

// An old copy of the Raft leader's data directory starts in place of the leader. Together with a third node, which
// was partitioned, it would form a quorum that is missing an acknowledged grant.
func TestDiskRollback_CopyOfStoppedLeader_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		copied := tc.leader()
		tc.mustAcquire(copied, lockCommand("a", "first", time.Hour, 1))
		tc.sleep(time.Second)
		backup := tc.copyDisk(copied, "backup")
		tc.mustAcquire(copied, lockCommand("b", "second", time.Hour, 1))
		tc.sleep(time.Second) // let the others learn the leader's progress
		third := tc.follower()
		tc.isolate(third)
		tc.mustAcquire(copied, lockCommand("acknowledged", "third", time.Hour, 1))
		for _, h := range tc.hosts {
			if h != third {
				h.crash()
			}
		}
		tc.net.HealAll()
		copied.dir, copied.fatalErrs = backup, make(chan error, 1)
		copied.start()
		copied.wantRollbackError()
		if tc.leader() != nil {
			t.Error("there is a Raft leader without the acknowledged grant")
		}
	})
}

// Two restored voters form a quorum while the third is cut off. By the time it returns, they have passed the progress
// that it remembers. If it followed them with its state intact, it would later issue lower tokens as the Raft leader.
func TestDiskRollback_MajorityRestored_SurvivorDoesNotDiverge(t *testing.T) {
	t.Run("conflict in the log", func(t *testing.T) { testMajorityRestored(t, false) })
	t.Run("conflict in a snapshot", func(t *testing.T) { testMajorityRestored(t, true) })
}

func testMajorityRestored(t *testing.T, snapshot bool) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor := tc.follower()
		backups := map[*testHost]string{}
		for _, h := range tc.hosts {
			if h != survivor {
				backups[h] = tc.copyDisk(h, "backup-"+h.name)
			}
		}
		tc.acquireAndRelease(tc.leader(), 3)
		tc.sleep(2 * time.Second)
		if snapshot {
			if err := survivor.runningNode().replica.Instance().Raft.Snapshot().Error(); err != nil {
				tc.t.Fatal(err)
			}
		}
		for h := range backups {
			h.crash()
		}
		tc.appliedLog = newAppliedLog(tc.t) // the restored voters reuse log indexes
		tc.isolate(survivor)
		for h, dir := range backups {
			h.dir = dir
			h.start()
		}
		highest := tc.acquireAndRelease(tc.awaitNewLeader(survivor), 20)
		tc.sleep(2 * time.Second)
		survivor.fatalErrs = make(chan error, 1)
		tc.net.HealAll()
		survivor.wantRollbackError()

		survivor.stop()
		survivor.start()
		if snapshot { // raft can replace log entries after a restart, but not a snapshot
			survivor.wantRollbackError()
			survivor.stop()
			return
		}
		tc.awaitReady()
		tc.makeLeader(survivor)
		if next := tc.acquireAndRelease(survivor, 1); next <= highest {
			tc.t.Errorf("got token %d, but %d has been issued", next, highest)
		}
	}, withThreeVoters(0))
}
