//go:build e2e

package e2e_test

import (
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestMembership_GrowsToFiveAndShrinks checks that a single-node cluster admits new members and removes those that
// leave permanently.
func TestMembership_GrowsToFiveAndShrinks(t *testing.T) {
	parallel(t)
	g := testcluster.NewEmptyCluster(t)
	first := g.AddNode("n1", "--bootstrap-expect", "1", "--peer-insecure", "--voters", "5", "--drain-timeout", "1s")
	first.Start()
	first.AwaitReady()
	tr := startTraffic(t, first)
	tr.addStreamHolder(first)
	tr.addRenewingHolder()
	tr.awaitService(t)

	joins := append([]string{"--bootstrap-expect", "1", "--cluster-state", "existing", "--voters", "5", "--drain-timeout",
		"1s", "--ephemeral"}, testcluster.JoinArgs(first)...)
	add := func(names ...string) {
		t.Helper()
		for _, name := range names {
			g.AddNode(name, joins...).Start()
		}
		for _, n := range g.Nodes {
			n.AwaitReady()
		}
		tr.pool.set(g.Nodes...)
	}
	add("n2", "n3")
	awaitRoles(t, roleCounts{voters: 3}, g.Nodes...)
	tr.addStreamHolder(g.Nodes[1])
	add("n4", "n5")
	awaitRoles(t, roleCounts{voters: 5}, g.Nodes...)

	// The Raft leader and a follower leave at the same time.
	leader := g.Leader()
	if leader == first {
		leader = g.Nodes[1]
	}
	leaving := []*testcluster.Node{leader, g.NodesExcept(first, leader)[0]}
	stay := g.NodesExcept(leaving...)
	tr.pool.set(stay...)
	for _, n := range leaving {
		n.Terminate()
	}
	for _, n := range leaving {
		wantCleanExit(t, n)
	}
	awaitRoles(t, roleCounts{voters: 3}, stay...)

	// The smaller cluster still tolerates one failure.
	stay[2].Kill()
	tr.awaitService(t)
	stay[2].Start()
	awaitRoles(t, roleCounts{voters: 3}, stay...)
	tr.finish(g, "1 to 3 to 5 to 3 sidecars")
}
