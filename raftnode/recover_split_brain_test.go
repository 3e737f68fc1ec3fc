package raftnode

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// recoverSurvivor permanently fails a quorum, recovers the remaining node, and returns it as the leader of the new
// cluster.
func (tc *testCluster) recoverSurvivor() *testHost {
	tc.t.Helper()
	survivor, _ := tc.loseQuorum()
	survivor.mustRecover()
	survivor.start()
	tc.eventually(10*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
	return survivor
}

// An old member is closed while it is checking whether the cluster that it discovered has replaced its own.
func TestRecover_OldMemberClosedDuringCheck_DoesNotStartRaft(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor := tc.recoverSurvivor()
		old := tc.oldCluster(survivor)
		defer old.shutdown()
		var starts atomic.Int64
		old.tune = func(*raft.Config) { starts.Add(1) }
		old.hosts[0].start()
		tc.sleep(3 * time.Second)
		old.hosts[0].stop()
		if n := starts.Load(); n != 0 {
			t.Errorf("raft was started %d times", n)
		}
	})
}

// oldCluster returns all hosts except survivor as a separate test cluster on the same network. They are all down and
// know the addresses of every node.
func (tc *testCluster) oldCluster(survivor *testHost) *testCluster {
	old := tc.newEmptyCluster()
	for _, h := range tc.hosts {
		if h == survivor {
			continue
		}
		join := append(tc.otherHostNames(h), "n4", "n5")
		old.hosts = append(old.hosts, &testHost{cluster: old, name: h.name, clock: newSkewedClock(1), dir: h.dir,
			fatalErrs: make(chan error, 1), configure: func(c *Config) {
				c.BootstrapExpect, c.MaxVoters, c.JoinAddrs = 3, 3, nil
				for _, name := range join {
					c.JoinAddrs = append(c.JoinAddrs, name+":5626")
				}
			}})
	}
	return old
}

// A member that joined after one recovery is later recovered itself. It still lists the first cluster as replaced.
func TestRecover_LaterMember_ListsAllReplacedClusters(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor, _ := tc.loseQuorum()
		_, first := survivor.mustRecover()
		survivor.start()
		tc.eventually(10*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
		tc.hosts = []*testHost{survivor}
		tc.joinNode("n4", nil)
		last := tc.joinNode("n5", nil)
		tc.awaitRoles(30*time.Second, 3, 0, 0)
		for _, h := range tc.hosts {
			h.crash()
		}
		_, second := last.mustRecover()
		last.start()
		tc.eventually(10*time.Second, "a Raft leader of one", func() bool { return tc.leader() == last })
		want := []string{second.OldClusterID, first.OldClusterID}
		if got := last.runningNode().self.ReplacedClusterIDs(); !slices.Equal(got, want) {
			t.Errorf("it names %v, want %v", got, want)
		}
	})
}

// A node has joined the cluster that replaced its own without learning about an earlier recovery.
func TestJoin_ReplacedClustersUnknown_LearnsThem(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor, _ := tc.loseQuorum()
		_, done := survivor.mustRecover()
		survivor.start()
		tc.eventually(10*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
		tc.hosts = []*testHost{survivor}
		n := tc.joinNode("n4", nil).runningNode()
		tc.awaitRoles(30*time.Second, 1, 0, 1)
		tc.eventually(time.Second, "the newcomer has joined", n.self.Joined.Load)
		if err := n.dataDir.UpdateMembership(func(m *store.Membership) { m.PreviousClusterIDs = nil }); err != nil {
			t.Fatal(err)
		}
		n.self.SetCluster(n.self.ClusterID(), nil)
		tc.sleep(2 * time.Second)
		if got := n.self.ReplacedClusterIDs(); !slices.Equal(got, []string{done.OldClusterID}) {
			t.Errorf("it names %v, want %v", got, done.OldClusterID)
		}
	})
}

// The old quorum elects a leader while partitioned from the recovered node, which is still a single-node cluster.
// Then the partition heals.
func TestSplitBrain_PartitionHeals_RecoveredNodeContinues(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor := tc.recoverSurvivor()
		old := tc.oldCluster(survivor)
		tc.isolate(survivor)
		for _, h := range old.hosts {
			h.start()
		}
		defer old.shutdown()
		tc.eventually(30*time.Second, "the old cluster has a leader", func() bool { return old.leader() != nil })
		tc.sleep(time.Minute)
		tc.net.HealAll()
		tc.sleep(membership.DiscoveryInterval + splitbrain.UnresponsiveGracePeriod + time.Second) // the last node waits for the others to elect a leader
		for _, h := range old.hosts {
			if len(h.fatalErrs) == 0 {
				t.Errorf("%s is still running", h.name)
			}
		}
		tc.mustAcquire(survivor, lockCommand("a", "new", time.Hour, 1)) // it has not mistaken itself for a copy
	})
}
