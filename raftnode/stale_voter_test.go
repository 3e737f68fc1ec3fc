package raftnode

import (
	"testing"
	"time"
)

// A voter is unreachable while another voter leaves gracefully and a non-voter replaces it. Then the Raft leader
// crashes, and the first voter returns. Two of the three voters are running, connected and intact, but only the
// former non-voter has the newer log. The other must vote for it even though its own configuration does not list it
// as a voter. This needs the workaround that makes votes depend only on term and log.
func TestElection_VoterWithOldConfiguration_ElectsFormerNonVoter(t *testing.T) {
	for name, cutOff := range map[string]bool{"was down": false, "was cut off": true} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 4, func(tc *testCluster) {
				tc.awaitRoles(30*time.Second, 3, 1, 0)
				leader, nonVoter := tc.leader(), tc.hostWithRole(NonVoter)
				var voters []*testHost
				for _, h := range tc.hosts {
					if h != leader && h != nonVoter {
						voters = append(voters, h)
					}
				}
				leaves, away := voters[0], voters[1]
				if cutOff {
					tc.isolate(away)
				} else {
					away.crash()
				}
				if err := leaves.runningNode().Leave(timeoutCtx(15 * time.Second)); err != nil {
					t.Fatalf("%s cannot leave: %v", leaves.name, err)
				}
				leaves.stop()
				tc.sleep(20 * time.Second)
				leader.crash()
				tc.sleep(3 * time.Second)
				if cutOff {
					tc.net.HealAll()
				} else {
					away.start()
				}
				took := tc.eventually(10*time.Second, "a Raft leader", func() bool { return tc.leader() != nil })
				t.Logf("%s leads after %v", tc.leader().name, took)
				leader.start()
				tc.awaitReady()
			}, withThreeVoters(1), func(tc *testCluster) { tc.timing = LANTiming })
		})
	}
}
