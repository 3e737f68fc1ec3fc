//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestMembership_ZoneLost_LosesOnlyOneVoter runs two nodes in each of three zones and kills the Raft leader's zone.
// That zone has only one voter, so the cluster keeps its quorum and promotes a non-voter from another zone.
func TestMembership_ZoneLost_LosesOnlyOneVoter(t *testing.T) {
	parallel(t)
	g := testcluster.NewEmptyCluster(t)
	zones := map[string][]*testcluster.Node{}
	for i, name := range testcluster.NumberedNames("n", 6) {
		zone := string("abc"[i%3])
		zones[zone] = append(zones[zone], g.AddNode(name))
	}
	for zone, nodes := range zones {
		for _, n := range nodes {
			n.SetArgs(append(testcluster.JoinArgs(g.Nodes...), "--bootstrap-expect", "4", "--zone", zone, "--drain-timeout", "1s")...)
			n.Start()
		}
	}
	g.AwaitReady()
	awaitVotersByZone(t, g.Nodes[0], map[string]int{"a": 1, "b": 1, "c": 1})
	awaitRoles(t, roleCounts{3, 2, 1}, g.Nodes...)
	tr := startTraffic(t, g.Nodes...)
	leader := g.Leader()
	lost := zoneOf(t, leader, leader)
	left := g.NodesExcept(zones[lost]...)
	for _, n := range left {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()
	tr.pool.set(left...)
	for _, n := range zones[lost] {
		n.Kill()
	}
	tr.awaitService(t)
	testcluster.Eventually(t, testenv.Timeout, "three voters in the zones that are left", func() error {
		voters, count := votersByZone(left[0]), 0
		for _, some := range voters {
			count += some
		}
		if count != 3 || voters[lost] > 0 {
			return fmt.Errorf("voters in the zones: %v, and %s is lost", voters, lost)
		}
		return nil
	})
	for _, n := range zones[lost] {
		n.Start()
	}
	g.AwaitReady()
	awaitVotersByZone(t, left[0], map[string]int{"a": 1, "b": 1, "c": 1})
	tr.finish(g, "a zone with the Raft leader was lost, and came back")
}

// awaitVotersByZone waits until n reports the given number of healthy voters in each zone.
func awaitVotersByZone(t *testing.T, n *testcluster.Node, want map[string]int) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, "voters to be spread", func() error {
		if have := votersByZone(n); fmt.Sprint(have) != fmt.Sprint(want) {
			return fmt.Errorf("voters in the zones: %v", have)
		}
		return nil
	})
}

// votersByZone counts the healthy voters of each zone.
func votersByZone(n *testcluster.Node) map[string]int {
	in := map[string]int{}
	for _, m := range n.Members() {
		if m.Role == "voter" && m.IsHealthy() && m.Zone != nil {
			in[*m.Zone]++
		}
	}
	return in
}

// zoneOf returns the zone of the node of, as reported by n.
func zoneOf(t *testing.T, n, of *testcluster.Node) string {
	t.Helper()
	for _, m := range n.Members() {
		if m.Name == of.Name && m.Zone != nil {
			return *m.Zone
		}
	}
	t.Fatalf("%s is not listed with a zone", of.Name)
	return ""
}
