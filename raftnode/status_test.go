package raftnode

import (
	"fmt"
	"sync"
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

func TestStatus_GrantAfterFailover_NamesNewLeaderAndTerm(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, _, _ *testHost) {
		for round := range 5 {
			old := tc.leader()
			old.kill()
			var wg sync.WaitGroup
			for _, h := range tc.hosts {
				if h != old {
					wg.Go(func() { tc.wantLeaderAfterGrant(h, fmt.Sprintf("%s-%d", h.name, round)) })
				}
			}
			wg.Wait()
			old.start()
			tc.awaitRoles(20*time.Second, 3, 0, 2)
			tc.awaitReady()
		}
	})
}

// wantLeaderAfterGrant acquires a lock through h, and checks that h then reports the current Raft leader and term.
func (tc *testCluster) wantLeaderAfterGrant(h *testHost, lock string) {
	if _, err := h.runningNode().Do(timeoutCtx(10*time.Second), lockCommand(lock, lock, time.Hour, 1)); err != nil {
		tc.t.Errorf("%s: %v", h.name, err)
		return
	}
	got, want := h.runningNode().Status(), tc.leader().runningNode().Status()
	if got.Leader == nil || got.Leader.Name != want.Name || got.Term != want.Term {
		tc.t.Errorf("%s reports the leader %+v in term %d, want %s in term %d", h.name, got.Leader, got.Term, want.Name, want.Term)
	}
}
