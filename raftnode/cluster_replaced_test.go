package raftnode

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
)

// A proxy learns that its cluster was replaced while it is starting Raft, because that cluster has just made it a
// member.
func TestClusterReplaced_WhileRaftStarts_NodeExits(t *testing.T) {
	var slow atomic.Bool
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		agent := tc.hostWithRole(Proxy)
		agent.fatalErrs = make(chan error, 1)
		n := agent.runningNode()
		mine := n.self.ClusterID()
		slow.Store(true)
		tc.hostWithRole(Voter).crash()
		tc.eventually(time.Minute, "raft starts on the proxy", func() bool { return !slow.Load() })
		n.membership.ReportClusterReplaced(mine, peer.Hello{Identity: peer.Identity{ClusterID: "other", ReplacedClusterIDs: []string{mine}}})
		tc.sleep(5 * time.Second)
		if n.replica.Instance() != nil && n.self.ClusterID() != mine {
			t.Errorf("a member with a log from cluster %s reports cluster %s", mine, n.self.ClusterID())
		}
		if len(agent.fatalErrs) != 1 {
			t.Error("the node did not exit with exactly one fatal error")
		}
	}, withThreeVoters(0), func(tc *testCluster) {
		tc.tune = func(*raft.Config) {
			if slow.CompareAndSwap(true, false) {
				time.Sleep(time.Second)
			}
		}
	})
}

// A new non-voter is killed right after it receives its first log entries, and its cluster is replaced before it
// returns. It must not bring its log into the new cluster, whose entries may have the same terms.
func TestClusterReplaced_NonVoterKilledAfterFirstEntries_Exits(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		spare := tc.joinNode("n4", nil)
		tc.eventually(20*time.Second, "the first entries", func() bool {
			m := spare.runningNode().replica.Instance()
			return m != nil && m.Raft.LastIndex() > 0
		})
		spare.kill()
		for _, h := range tc.hosts[:3] {
			h.kill()
		}
		n := spare.start()
		spare.fatalErrs = make(chan error, 1)
		tc.eventually(time.Second, "the start", n.self.Joined.Load)
		mine := n.self.ClusterID()
		n.membership.ReportClusterReplaced(mine, peer.Hello{Identity: peer.Identity{ClusterID: "other", ReplacedClusterIDs: []string{mine}}})
		tc.sleep(time.Millisecond)
		if n.self.ClusterID() != mine || len(spare.fatalErrs) != 1 {
			t.Errorf("a node with a log from cluster %s kept running in cluster %s", mine, n.self.ClusterID())
		}
	}, withThreeVoters(1))
}

// Discovery reports that two clusters have replaced a proxy's cluster. The second report waits while the proxy joins
// the first cluster.
func TestClusterReplaced_ReportOfFormerCluster_IsIgnored(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		n := tc.hostWithRole(Proxy).runningNode()
		mine := n.self.ClusterID()
		for _, other := range []string{"second", "third"} {
			n.membership.ReportClusterReplaced(mine, peer.Hello{Identity: peer.Identity{ClusterID: other, ReplacedClusterIDs: []string{mine}}})
			tc.sleep(time.Millisecond)
		}
		if now := n.self.ClusterID(); now != "second" {
			t.Errorf("the proxy has turned to the cluster %s", now)
		}
	}, withThreeVoters(0))
}
