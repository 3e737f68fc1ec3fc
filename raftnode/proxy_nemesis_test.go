package raftnode

import (
	"fmt"
	"testing"
	"time"
)

// TestNemesis_WithProxies_PreservesGuarantees runs the nemesis against a cluster in which some nodes have no replica,
// and roles change as nodes fail.
func TestNemesis_WithProxies_PreservesGuarantees(t *testing.T) {
	type storm struct {
		size, spares int
		length       time.Duration
	}
	storms := []storm{{6, 1, 20 * time.Second}, {5, 0, 20 * time.Second}}
	if *long {
		for i := range 20 {
			storms = append(storms, storm{5 + i%3, i % 2, 2 * time.Minute})
		}
	}
	for i, s := range selectCases(storms) {
		t.Run(fmt.Sprintf("run %d, %d nodes, %d non-voters", i, s.size, s.spares), func(t *testing.T) {
			runCluster(t, s.size, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, s.spares, s.size-3-s.spares)
				tc.restartVoterFromSnapshot()
				runNemesis(tc, s.length)
			}, withThreeVoters(s.spares), func(tc *testCluster) { tc.tune = frequentSnapshots })
		})
	}
}

// restartVoterFromSnapshot makes a member start from a snapshot. A nemesis whose faults also hit proxies might never
// cause that.
func (tc *testCluster) restartVoterFromSnapshot() {
	for i := range 40 {
		who := fmt.Sprintf("early%d", i)
		tc.mustAcquire(tc.hosts[0], lockCommand(who, who, time.Second, 1))
	}
	tc.sleep(3 * time.Second)
	h := tc.hostWithRole(Voter)
	h.stop()
	h.start()
	tc.awaitReady()
}
