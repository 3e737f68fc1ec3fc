//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestMembership_AllKilledAndDiskLost_KeepsState kills all nodes, wipes one node's disk, and restarts them, beginning
// with the wiped node. With -long, the cluster has non-voters, and a node of each role loses its disk in turn.
func TestMembership_AllKilledAndDiskLost_KeepsState(t *testing.T) {
	parallel(t)
	size, full, kinds := 3, roleCounts{voters: 3}, []string{"leader"}
	if *long {
		size, full, kinds = 5, roleCounts{3, 2, 0}, []string{"leader", "voter", "non-voter", "leader"}
	}
	g := testcluster.NewEmptyCluster(t)
	for _, name := range testcluster.NumberedNames("n", size) {
		g.AddNode(name)
	}
	for _, n := range g.Nodes {
		n.SetArgs(append(testcluster.JoinArgs(g.Nodes...), "--bootstrap-expect", "3", "--drain-timeout", "1s")...)
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, full, g.Nodes...)
	state := seedState(t, g.Nodes[0])
	id := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.ID
	tr := startTraffic(t, g.Nodes...)
	tr.addStreamHolder(g.Nodes[0])
	tr.addRenewingHolder()
	for _, kind := range kinds {
		tr.awaitService(t)
		lost := g.Leader()
		if kind != "leader" {
			lost = awaitNodesWithRole(t, g, kind, 1)[0]
		}
		for _, n := range g.Nodes {
			n.Kill()
		}
		lost.WipeDataDir()
		lost.Start()
		for _, n := range g.NodesExcept(lost) {
			n.Start()
		}
		g.AwaitReady()
		awaitRoles(t, full, g.Nodes...)
		if now := lost.Get("/v1/cluster").Want(t, 200).Body.ID; now != id {
			t.Fatalf("%s without its disk is in cluster %s, was in %s", lost.Name, now, id)
		}
	}
	tr.awaitService(t)
	for _, n := range g.Nodes {
		state.wantHeld(t, n)
	}
	tr.finish(g, fmt.Sprintf("%d times all %d sidecars killed simultaneously and a disk lost", len(kinds), size))
}
