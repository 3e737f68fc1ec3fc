package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// crashLeaderDuringDemotion makes the leader append a voter's demotion that reaches only that voter, and then crashes
// the leader. The demotion is not committed, and three of the four voters are alive.
func (tc *testCluster) crashLeaderDuringDemotion() (leader, demoted *testHost) {
	tc.t.Helper()
	tc.awaitRoles(30*time.Second, 3, 1, 0)
	leader, demoted = tc.leader(), tc.hostWithRole(Voter)
	spare, old := tc.hostWithRole(NonVoter).runningNode(), leader.runningNode().replica.Instance()
	caughtUp := func() bool {
		m := spare.replica.Instance()
		return m != nil && m.Raft.AppliedIndex() == old.Raft.LastIndex()
	}
	tc.eventually(5*time.Second, "the non-voter has caught up", caughtUp)
	if err := old.Raft.AddVoter(spare.raftID(), raft.ServerAddress(spare.raftID()), 0, 0).Error(); err != nil {
		tc.t.Fatal(err)
	}
	tc.eventually(5*time.Second, "the non-voter learns of its promotion", caughtUp)
	tc.sleep(100 * time.Millisecond)
	for _, h := range tc.hosts {
		if h != leader && h != demoted {
			tc.net.Cut(leader.name, h.name)
		}
	}
	old.Raft.DemoteVoter(demoted.runningNode().raftID(), 0, 0)
	tc.eventually(5*time.Second, "the demotion has arrived", func() bool {
		c, _ := demoted.runningNode().replica.Instance().Configuration()
		return replica.CountVoters(c) == 3
	})
	leader.crash()
	return leader, demoted
}

// The other voters need the leaving one to elect a leader.
func TestLeave_DemotionNotCommitted_VoterStaysAndLeads(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		leader, leaves := tc.crashLeaderDuringDemotion()
		if err := leaves.runningNode().Leave(timeoutCtx(time.Minute)); err != nil {
			t.Error(err)
		}
		leaves.stop()
		tc.mustAcquire(tc.awaitNewLeader(leader), lockCommand("after", "client", time.Minute, 1))
	}, withThreeVoters(1), withWANTiming)
}
