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
