//go:build e2e

package e2e_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestMembership_RemovedMember_ContinuesAsProxy removes running voters: the Raft leader and, with -long, also a
// follower. Each must continue as a proxy, both before and after a restart with its data, and become a member again
// when one is needed.
func TestMembership_RemovedMember_ContinuesAsProxy(t *testing.T) {
	parallel(t)
	g := testcluster.NewEmptyCluster(t)
	for _, name := range testcluster.NumberedNames("n", 4) {
		g.AddNode(name)
	}
	for _, n := range g.Nodes {
		n.SetArgs(append(testcluster.JoinArgs(g.Nodes...), "--bootstrap-expect", "3", "--non-voters", "0", "--drain-timeout", "1s")...)
		n.Start()
	}
	g.AwaitReady()
	full := roleCounts{3, 0, 1}
	awaitRoles(t, full, g.Nodes...)
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()
	who := []bool{true}
	if *long {
		who = []bool{false, true}
	}
	var lost *testcluster.Node
	for _, leads := range who {
		if lost != nil { // let it become a member again
			stopGracefully(t, lost)
			lost.Start()
			awaitRoles(t, full, g.Nodes...)
		}
		out := g.Leader()
		if !leads {
			out = withoutNode(awaitNodesWithRole(t, g, "voter", 3), out)[0]
		}
		id := out.ID()
		removeVoter(t, g, out, full)
		wantProxy(t, g, out, id)
		stopGracefully(t, out)
		out.Start()
		out.AwaitReady()
		awaitRoles(t, full, g.Nodes...)
		wantProxy(t, g, out, id)
		// A member is lost permanently, and the removed node replaces it. Its restart has made it eligible again.
		lost = withoutNode(awaitNodesWithRole(t, g, "voter", 3), g.Leader())[0]
		lost.Kill()
		lost.WipeDataDir()
		lost.Start("--role", "proxy") // otherwise the cluster could choose either node
		awaitRoles(t, full, g.Nodes...)
	}
	tr.finish(g, fmt.Sprintf("%d times a voter put out by an administrator", len(who)))
}

// removeVoter removes a running voter and waits for the given roles. Only the Raft leader that removed a node keeps it
// from rejoining, so the removal is repeated if an unplanned election has undone it.
func removeVoter(t *testing.T, g *testcluster.Cluster, out *testcluster.Node, want roleCounts) {
	t.Helper()
	id := out.ID()
	testcluster.Eventually(t, testenv.Timeout, "a removal that no election undoes", func() error {
		leader, plannedTerm := g.LeaderAndTerm()
		if leader == out {
			plannedTerm++ // it transfers its leadership
		}
		removeMember(t, out, id)
		awaitRoles(t, want, g.Nodes...)
		leader, term := g.LeaderAndTerm()
		if term > plannedTerm && slices.Contains(leader.Roles().Voters, out.Name) {
			return fmt.Errorf("%s is a voter again in term %d", out.Name, term)
		}
		return nil
	})
}

func wantProxy(t *testing.T, g *testcluster.Cluster, n *testcluster.Node, id string) {
	t.Helper()
	for _, m := range g.Leader().Members() {
		if n.MatchesMember(m) && (m.Role != "proxy" || m.ID != id) {
			t.Errorf("%s was removed with ID %s and should be a proxy, but is %+v", n.Name, id, m)
		}
	}
}
