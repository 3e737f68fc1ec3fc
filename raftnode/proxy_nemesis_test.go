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
		seed         uint64
		length       time.Duration
	}
	storms := []storm{{6, 1, 11, 20 * time.Second}, {5, 0, 12, 20 * time.Second}}
	if *long {
		for seed := range uint64(20) {
			storms = append(storms, storm{5 + int(seed%3), int(seed % 2), 200 + seed, 2 * time.Minute})
		}
	}
	for _, s := range selectCases(storms) {
		t.Run(fmt.Sprintf("%d nodes, %d non-voters, seed %d", s.size, s.spares, s.seed), func(t *testing.T) {
			runCluster(t, s.size, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, s.spares, s.size-3-s.spares)
				tc.restartVoterFromSnapshot()
				runNemesis(tc, s.seed, s.length)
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
