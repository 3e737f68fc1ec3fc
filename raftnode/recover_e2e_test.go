//go:build e2e

// These slower tests cover split brain between a cluster and its recovered, cloned or newly bootstrapped counterpart.

package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/membership"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
)

// startPartitionedClone starts copies of all hosts, which cannot reach the originals until the network heals.
func (tc *testCluster) startPartitionedClone(dns *podDNS) *testCluster {
	clone := tc.cloneCluster(dns, tc.hosts)
	for _, h := range clone.hosts {
		dns.set(h.name, true)
		tc.net.Partition(h.name, tc.otherHostNames(nil)...)
	}
	for _, h := range clone.hosts {
		h.start()
	}
	return clone
}

// A restore drill starts copies of all disks in a separate network, which is later connected to the original one.
func TestSplitBrain_CloneReachesOriginal_CloneExits(t *testing.T) {
	for _, c := range []struct {
		what              string
		originals, copied int // locks granted before the networks are connected
		electing          bool
	}{{"original busy", 50, 0, false}, {"copy busy", 0, 50, false}, {"original elects meanwhile", 0, 5, true}} {
		t.Run(c.what, func(t *testing.T) {
			dns := newPodDNS(t, 3)
			runCluster(t, 5, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, 0, 2)
				tc.sleep(5 * time.Second)
				other := tc.startPartitionedClone(dns)
				defer other.stopHosts()
				other.eventually(time.Minute, "the copy has a Raft leader", func() bool { return other.leader() != nil })
				tc.acquireLocks("original", c.originals)
				other.acquireLocks("copy", c.copied)
				tc.sleep(10 * time.Second)
				if c.electing {
					old := tc.leader()
					old.kill()
					defer old.start()
				}
				tc.net.HealAll()
				met := time.Now()
				for _, h := range other.hosts {
					select {
					case err := <-h.fatalErrs:
						if !strings.Contains(err.Error(), "copy of a cluster that has been running longer") {
							t.Error(err)
						}
						h.stop()
					case <-time.After(time.Minute):
						t.Fatalf("%s does not end: %+v", h.name, h.runningNode().Status())
					}
				}
				if took := time.Since(met); took > 15*time.Second {
					t.Errorf("the clone exited after %v, want within 15s", took)
				}
				tc.sleep(10 * time.Second)
				if tc.leader() == nil {
					t.Fatal("the original cluster has no Raft leader")
				}
				tc.mustAcquire(tc.leader(), lockCommand("afterwards", "afterwards", time.Hour, 1))
				if _, err := other.hosts[0].tryStart(); err == nil || !strings.Contains(err.Error(), "--cluster-name") {
					t.Errorf("the copy starts again: %v", err)
				}
			}, withPodConfig(dns))
		})
	}
}

// The tenure of the original's new leader does not overlap with that of the clone's last leader.
func TestSplitBrain_OriginalElectsAfterCloneLostQuorum_LastCloneNodeExits(t *testing.T) {
	dns := newPodDNS(t, 3)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		clone := tc.startPartitionedClone(dns)
		defer clone.stopHosts()
		tc.sleep(20 * time.Second)
		last := clone.follower()
		tc.net.HealAll()
		tc.sleep(2500 * time.Millisecond) // long enough to meet, but less than splitbrain.CloneConfirmDelay
		for _, h := range clone.hosts {
			if h != last {
				h.kill()
			}
		}
		tc.sleep(500 * time.Millisecond)
		tc.transferLeadership()
		select {
		case err := <-last.fatalErrs:
			if !strings.Contains(err.Error(), "running longer") {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Error("the last clone node is still running")
		}
	}, withPodConfig(dns))
}

// A copy has been serving on a test machine. Then the partition heals while the original node restarts. The test
// keeps the copy running after its fatal error, as if it could not reach the original.
func TestSplitBrain_RecoveredCopyReachesCluster_CopyExits(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		tc.addTestMachineToJoinList()
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		proxy := tc.hostWithRole(Proxy)
		cluster := proxy.runningNode().self.ClusterID()
		original := tc.hostWithRole(Voter)
		clone := tc.startRecoveredCopy(original)
		defer clone.stop()
		original.stop()
		tc.net.HealAll()
		tc.sleep(membership.DiscoveryInterval + time.Second)
		original.start()
		select {
		case err := <-clone.fatalErrs:
			if !strings.Contains(err.Error(), "has a Raft leader") ||
				!strings.Contains(err.Error(), "To fix: move the data directory away") {
				t.Errorf("the copy exited with an unexpected error: %v", err)
			}
		case <-time.After(30 * time.Second):
			t.Error("the copy is still running")
		}
		tc.sleep(30 * time.Second)   // a fatal error on any member fails the test
		for _, h := range tc.hosts { // including the original, which the others know was alive
			h.stop()
			tc.sleep(30 * time.Second)
			h.start()
			tc.awaitReady()
		}
		tc.mustAcquire(tc.leader(), lockCommand("b", "second", time.Hour, 1))
		if now := proxy.runningNode().self.ClusterID(); now != cluster {
			t.Errorf("the proxy turned from cluster %s to %s", cluster, now)
		}
	}, withThreeVoters(0))
}

// A cluster lost two of its three nodes, was recovered, and has grown by two new nodes. Then the lost machines return
// with their old disks. They are a quorum of the old cluster, but must not run it alongside the new one. Any node of
// the new cluster notifies them that theirs was replaced, even while the recovered node is down.
func TestSplitBrain_OldQuorumReturns_IsStopped(t *testing.T) {
	for _, survivorUp := range []bool{true, false} {
		t.Run(fmt.Sprint("survivor up ", survivorUp), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				survivor, _ := tc.loseQuorum()
				survivor.mustRecover()
				survivor.start()
				tc.eventually(10*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
				old := tc.oldCluster(survivor)
				tc.joinNode("n4", nil)
				tc.joinNode("n5", nil)
				tc.awaitRoles(30*time.Second, 3, 0, 0)
				if !survivorUp {
					survivor.stop()
					tc.awaitNewLeader(survivor)
				}
				tc.mustAcquire(tc.hosts[3], lockCommand("a", "new", time.Hour, 1))
				for _, h := range old.hosts {
					h.start()
				}
				defer old.shutdown()
				tc.sleep(time.Minute)
				for _, h := range old.hosts {
					select {
					case err := <-h.fatalErrs:
						t.Logf("%s exited: %v", h.name, err)
						continue
					default:
						t.Errorf("%s is still running", h.name)
					}
					out, err := h.runningNode().Acquire(timeoutCtx(5*time.Second), lockCommand("a", "old", time.Hour, 1), 0)
					if err == nil && out.State == lease.ClaimHolding {
						t.Errorf("split brain: %s granted a lock that the recovered cluster had already granted", h.name)
					}
				}
			})
		})
	}
}

// The lost quorum returns while partitioned from the recovered cluster, and elects a leader. When the partition
// heals, the last node to respond is one that does not know about the recovery.
func TestSplitBrain_PartitionHeals_OldClusterStops(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor := tc.recoverSurvivor()
		old := tc.oldCluster(survivor)
		tc.hosts = []*testHost{survivor}
		newcomer := tc.joinNode("n4", nil)
		tc.joinNode("n5", nil)
		tc.awaitRoles(30*time.Second, 3, 0, 0)
		newcomer.runningNode().self.SetCluster(survivor.runningNode().self.ClusterID(), nil)
		for _, h := range old.hosts {
			tc.net.Partition(h.name, tc.otherHostNames(nil)...)
			tc.net.Delay(newcomer.name, h.name, 50*time.Millisecond)
		}
		for _, h := range old.hosts {
			h.start()
		}
		defer old.shutdown()
		tc.eventually(10*time.Second, "the old cluster has a Raft leader", func() bool { return old.leader() != nil })
		tc.net.HealAll()
		tc.sleep(time.Minute)
		for _, h := range old.hosts {
			select {
			case err := <-h.fatalErrs:
				t.Logf("%s stopped: %v", h.name, err)
			default:
				t.Errorf("%s is still running", h.name)
			}
		}
	})
}

// Every machine has been replaced. Then all old machines are restored from one night's backup.
func TestSplitBrain_AllOldMembersRestored_OnlyOneClusterGrants(t *testing.T) {
	dns := newPodDNS(t, 3)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(10 * time.Second)
		old := slices.Clone(tc.hosts)
		other := tc.cloneCluster(dns, old)
		defer other.stopHosts()
		tc.mustAcquire(tc.leader(), lockCommand("nightly", "first", time.Hour, 1))
		for i, h := range old {
			n := tc.joinNode(fmt.Sprint("m", i), func(c *Config) { c.NonVoters, c.JoinAddrs = 0, []string{"file:" + dns.path} })
			dns.set(n.name, true)
			tc.sleep(5 * time.Second)
			if err := n.runningNode().RemoveMember(timeoutCtx(20*time.Second), h.runningNode().self.ID); err != nil {
				t.Error(err)
			}
			h.stop()
			dns.set(h.name, false)
			tc.awaitRoles(30*time.Second, 3, 0, 0)
		}
		tc.sleep(time.Minute)
		for _, h := range other.hosts {
			dns.set(h.name, true)
			h.start()
		}
		tc.sleep(time.Minute)
		t.Logf("%d of 3 restored sidecars end", other.stopFailedHosts())
		for _, h := range other.hosts {
			if h.runningNode() == nil {
				continue
			}
			out, err := h.runningNode().Acquire(timeoutCtx(10*time.Second), lockCommand("nightly", "second", time.Hour, 1), 0)
			if err == nil && out.State == lease.ClaimHolding {
				t.Errorf("%s granted a lock that the cluster had already granted", h.name)
			}
		}
		if tc.leader() == nil {
			t.Error("the cluster has no leader")
		}
	}, func(tc *testCluster) {
		tc.timing = LANTiming
		tc.configure = func(c *Config) {
			c.BootstrapExpect, c.MaxVoters, c.NonVoters, c.JoinAddrs = 3, 3, 0, []string{"file:" + dns.path}
		}
	})
}

// The cluster discovers a copy of its former leader while it is electing a new leader and a member is starting.
func TestSplitBrain_RecoveredCopyDuringElection_ClusterContinues(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.addTestMachineToJoinList()
		clone := tc.startRecoveredCopy(tc.leader())
		defer clone.stop()
		tc.sleep(2 * splitbrain.UnresponsiveGracePeriod)
		starts := tc.follower()
		for _, h := range tc.hosts {
			tc.isolate(h)
		}
		starts.crash()
		tc.eventually(10*time.Second, "no node knows a Raft leader", func() bool {
			return !slices.ContainsFunc(tc.hosts, func(h *testHost) bool {
				if h == starts {
					return false
				}
				_, leader := h.runningNode().replica.Instance().Raft.LeaderWithID()
				return leader != ""
			})
		})
		for _, h := range tc.hosts {
			tc.net.Heal(h.name, clone.name)
			tc.net.Heal(clone.name, h.name)
		}
		tc.sleep(2 * time.Second)
		tc.net.HealAll()
		starts.start()
		tc.sleep(30 * time.Second) // a fatal error on any member fails the test
		tc.mustAcquire(tc.leader(), lockCommand("b", "second", time.Hour, 1))
	})
}

// A node gets its old disk back after the others have bootstrapped a new cluster. It must never report them as down,
// because `sidelock recover` would then create a second cluster that grants the same locks.
func TestStatus_OthersBootstrappedNewCluster_IsReported(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		restored := tc.hosts[0]
		restored.dir = tc.rebootstrapOnEmptyDisks()
		restored.start()
		tc.sleep(startupGracePeriod)
		for range 100 {
			tc.sleep(300 * time.Millisecond)
			report := restored.runningNode().Status().Health
			if report.State != Unavailable || report.Message != "unavailable: n2 and n3 are running in another cluster" ||
				!strings.Contains(report.Text(), "Do not run `sidelock recover`") || strings.Contains(report.Text(), "unreachable") {
				t.Fatalf("unexpected health report %q", report.Text())
			}
		}
	})
}

// All disks are lost, and the nodes restart automatically. With --cluster-state existing, they wait for the operator.
func TestDisksLost_All_JoinOnlyNodesWaitForOperator(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for _, h := range tc.hosts {
			h.crash()
		}
		for _, h := range tc.hosts {
			h.dir += "-empty"
			h.configure = func(c *Config) { c.JoinOnly = true }
			h.start()
		}
		tc.sleep(30 * time.Second)
		for _, h := range tc.hosts {
			st := h.runningNode().Status()
			if report := strings.Join(append(st.Health.Notes, st.Health.Message), "; "); st.Ready ||
				!strings.Contains(report, "start the nodes without --cluster-state existing") {
				t.Errorf("%s: got ready %v and report %s", h.name, st.Ready, report)
			}
		}
	})
}
