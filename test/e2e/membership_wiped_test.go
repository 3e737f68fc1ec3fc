//go:build e2e

package e2e_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestMembership_VoterWiped_PromotesNonVoter kills and wipes one voter after another. A non-voter must be promoted.
// The wiped node must rejoin under its name with a new ID, and its old ID must be removed.
func TestMembership_VoterWiped_PromotesNonVoter(t *testing.T) {
	parallel(t)
	size, full := 4, roleCounts{voters: 3, nonVoters: 1}
	if *long {
		size, full = 5, roleCounts{voters: 3, nonVoters: 2}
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
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()

	voters := awaitNodesWithRole(t, g, "voter", 3)
	if !*long { // a follower and the Raft leader
		leader := g.Leader()
		voters = []*testcluster.Node{slices.DeleteFunc(voters, func(n *testcluster.Node) bool { return n == leader })[0], leader}
	}
	var slowest time.Duration
	for i, lost := range voters {
		old := lost.ID()
		lost.Kill()
		at := time.Now()
		lost.WipeDataDir()
		if i%2 == 1 { // restart immediately, like a container that lost its disk
			lost.Start()
		}
		testcluster.Eventually(t, testenv.Timeout, "a non-voter to vote in place of "+lost.Name, func() error {
			voters := slices.DeleteFunc(g.Leader().Members(), func(m api.Member) bool { return m.Role != "voter" })
			if len(voters) != 3 || slices.ContainsFunc(voters, func(m api.Member) bool { return !m.IsHealthy() || m.ID == old }) {
				return fmt.Errorf("%+v", voters)
			}
			return nil
		})
		took := time.Since(at)
		slowest = max(slowest, took)
		testenv.CheckDuration(t, "the replacement of "+lost.Name, took, voterReplacementTimeout)
		tr.awaitService(t)
		if i%2 == 0 {
			lost.Start()
		}
		lost.AwaitReady()
		awaitRoles(t, full, g.Nodes...) // the old ID is gone
		if now := lost.ID(); now == old {
			t.Errorf("%s is still %s after its disk was lost", lost.Name, old)
		}
	}
	tr.finish(g, fmt.Sprintf("%d voters killed and wiped, replaced within %s", len(voters),
		slowest.Round(100*time.Millisecond)))
}
