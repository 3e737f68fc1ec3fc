//go:build e2e

package e2e_test

import (
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestMembership_AddressesChange_ClusterReconnects checks that addresses are used only for discovery. First, all
// nodes restart at new addresses given by --join. Then they move one at a time while the others keep running, and
// only a shared peer file has the new addresses.
func TestMembership_AddressesChange_ClusterReconnects(t *testing.T) {
	parallel(t)
	rounds := 1
	if *long {
		rounds = 3
	}
	g := testcluster.Start(t, 3, "--drain-timeout", "1s")
	state := seedState(t, g.Nodes[0])
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()
	tr.awaitService(t)

	before := append([]*testcluster.Node{}, g.Nodes...)
	for _, n := range before {
		n.Terminate()
	}
	for _, n := range before {
		wantCleanExit(t, n)
		g.ReassignAddresses(n)
	}
	tr.pool.set(g.Nodes...)
	for _, n := range g.Nodes {
		n.SetArgs(append(testcluster.JoinArgs(g.Nodes...), "--bootstrap-expect", "3", "--drain-timeout", "1s")...)
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, roleCounts{voters: 3}, g.Nodes...)
	tr.awaitService(t)

	file := newPeerFile(t)
	file.write(t, g.Nodes...)
	for range rounds {
		for i := range g.Nodes {
			n := g.Nodes[i]
			stopGracefully(t, n)
			moved := g.ReassignAddresses(n)
			moved.SetArgs("--bootstrap-expect", "3", "--join", "file:"+file.path, "--drain-timeout", "1s")
			tr.pool.set(g.Nodes...)
			file.write(t, g.Nodes...)
			moved.Start()
			moved.AwaitReady()
			awaitRoles(t, roleCounts{voters: 3}, g.Nodes...)
		}
	}
	// Finally, all nodes move simultaneously, with only the peer file for discovery.
	for i := range g.Nodes {
		g.Nodes[i].Kill()
		g.ReassignAddresses(g.Nodes[i])
	}
	file.write(t, g.Nodes...)
	tr.pool.set(g.Nodes...)
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, roleCounts{voters: 3}, g.Nodes...)
	tr.awaitService(t)
	for _, n := range g.Nodes {
		state.wantHeld(t, n)
	}
	tr.finish(g, "three sidecars moved to other addresses, first together, then one by one, then together again")
}
