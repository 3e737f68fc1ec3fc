package raftnode

import (
	"testing"
	"time"
)

func TestStatus_LeaderCrashes_QuorumIsStillCounted(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 0)
		leader, other := tc.leader(), tc.hostWithRole(Voter)
		leader.crash()
		tc.isolate(other) // prevent an election
		var st Status
		tc.eventually(5*time.Second, "no Raft leader is known", func() bool {
			st = other.runningNode().Status()
			return st.Leader == nil
		})
		if st.FailureTolerance < 0 {
			t.Errorf("%d of %d voters are alive, failure tolerance is %d",
				st.HealthyVoters, st.Voters, st.FailureTolerance)
		}
	})
}
