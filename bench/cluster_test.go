//go:build e2e

package main

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

func TestMain(m *testing.M) { os.Exit(testcluster.Main(m)) }

// The failover benchmark passes no flags of its own, so it shows that startCluster alone creates a cluster.
func TestRunFailover_OneTrial_Completes(t *testing.T) {
	*program = testcluster.Binary()
	o := options{clusterSizes: []int{3}, clientCounts: []int{0}, timing: "lan", targetNodes: "proxy", failoverTrials: 1, fault: faultKill}
	if err := runFailover(t.Context(), o); err != nil {
		t.Fatal(err)
	}
}

// The benchmark of an idle election measures the disk of one proxy, which it must choose before the nodes start.
func TestGrowTo_MoreNodesThanMembers_LastOnesAreProxies(t *testing.T) {
	*program = testcluster.Binary()
	cl, err := startCluster(t.Context(), 3, "lan")
	if err != nil {
		t.Fatal(err)
	}
	defer cl.stop()
	added := []string{"non-voter", "non-voter", "proxy", "proxy"}
	if err := cl.growTo(t.Context(), 3+len(added)); err != nil {
		t.Fatal(err)
	}
	for i, role := range added {
		if err := cl.checkRole(3+i, role); err != nil {
			t.Error(err)
		}
	}
}
