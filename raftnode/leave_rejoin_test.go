package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// A voter leaves and rejoins under a different leader. The former Raft leader is reelected while the voter restarts,
// and must ignore the voter's earlier announcement that it was leaving.
func TestLeave_VoterRejoins_FormerLeaderDoesNotDemoteIt(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		first, voter := tc.leader(), tc.follower()
		if err := voter.runningNode().Leave(timeoutCtx(30 * time.Second)); err != nil {
			t.Fatal(err)
		}
		voter.stop()
		second := tc.transferLeadership()
		id := voter.start().raftID()
		tc.eventually(30*time.Second, "five voters", func() bool {
			c, _ := second.runningNode().replica.Instance().Configuration()
			return replica.CountVoters(c) == 5
		})
		tc.sleep(time.Minute)
		voter.kill()
		tc.makeLeader(first)
		tc.sleep(3 * time.Second)
		if c, _ := first.runningNode().replica.Instance().Configuration(); !replica.IsVoter(c, id) {
			t.Errorf("a voter that restarts has lost its vote: %+v", c.Servers)
		}
	})
}
