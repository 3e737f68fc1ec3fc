package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// When hashicorp/raft transfers leadership to an unreachable follower, it remains the leader but rejects every entry
// for as long as the follower is unreachable. This tests the workaround, which restarts Raft. The library leaks
// goroutines in this case.
func TestLeadershipTransfer_Hangs_ClusterKeepsServing(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 0)
		leader, target := tc.leader(), tc.follower()
		tc.isolate(target)
		if _, err := leader.runningNode().Do(timeoutCtx(5*time.Second), lockCommand("a", "first", time.Minute, 1)); err != nil {
			t.Fatal(err)
		}
		m := leader.runningNode().replica.Instance()
		id := target.runningNode().raftID()
		for range 2 { // the first leaves an unread request, and the second blocks behind it
			if err := m.Raft.LeadershipTransferToServer(id, raft.ServerAddress(id)).Error(); err == nil && tc.leader() == target {
				t.Fatal("leadership went to a node that is out of reach")
			}
			tc.sleep(time.Second)
		}
		out, err := leader.runningNode().Do(timeoutCtx(15*time.Second), lockCommand("b", "second", time.Minute, 1))
		if err != nil || out.Code != lease.OK {
			t.Errorf("request after a hung leadership transfer: %v %v", out.Code, err)
		}
	}, withThreeVoters(0))
}
