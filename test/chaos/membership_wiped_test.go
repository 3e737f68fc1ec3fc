//go:build e2e

package chaos_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/chaos"
)

// TestMembership_VoterWiped_PromotesNonVoter kills and wipes one voter after another. A non-voter must be promoted
// within the guaranteed time. The wiped node must rejoin under its name with a new ID, and its old ID must be
// removed.
func TestMembership_VoterWiped_PromotesNonVoter(t *testing.T) {
	t.Parallel()
	size, full := 4, roleCounts{voters: 3, nonVoters: 1}
	if *long {
		size, full = 5, roleCounts{voters: 3, nonVoters: 2}
	}
	g := chaos.NewEmptyCluster(t)
	for _, name := range chaos.NumberedNames("n", size) {
		g.AddNode(name)
	}
	for _, n := range g.Nodes {
		n.SetArgs(append(chaos.JoinArgs(g.Nodes...), "--bootstrap-expect", "3", "--drain-timeout", "1s")...)
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, full, g.Nodes...)
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()

	voters := nodesWithRole(t, g, g.Leader(), "voter")
	if !*long { // a follower and the Raft leader
		leader := g.Leader()
		voters = []*chaos.Node{slices.DeleteFunc(voters, func(n *chaos.Node) bool { return n == leader })[0], leader}
	}
	var slowest time.Duration
	for i, lost := range voters {
		old := memberID(t, g.Leader(), lost)
		lost.Kill()
		at := time.Now()
		lost.WipeDataDir()
		if i%2 == 1 { // restart immediately, like a container that lost its disk
			lost.Start()
		}
		chaos.Eventually(t, 2*voterReplacementTimeout, "a non-voter to vote in place of "+lost.Name, func() error {
			voters := slices.DeleteFunc(g.Leader().Members(), func(m api.Member) bool { return m.Role != "voter" })
			if len(voters) != 3 || slices.ContainsFunc(voters, func(m api.Member) bool { return !m.Healthy || m.ID == old }) {
				return fmt.Errorf("%+v", voters)
			}
			return nil
		})
		took := time.Since(at)
		if slowest = max(slowest, took); took > voterReplacementTimeout {
			t.Errorf("%s was replaced after %s, promised are %s", lost.Name, took, voterReplacementTimeout)
		}
		t.Logf("%s was replaced after %s", lost.Name, took.Round(10*time.Millisecond))
		tr.awaitService(t, voterReplacementTimeout)
		if i%2 == 0 {
			lost.Start()
		}
		lost.AwaitReady()
		awaitRoles(t, full, g.Nodes...) // each name appears once, so the old ID is gone
		if now := memberID(t, g.Leader(), lost); now == old {
			t.Errorf("%s is still %s after its disk was lost", lost.Name, old)
		}
	}
	tr.finish(g, fmt.Sprintf("%d voters killed and wiped, replaced within %s", len(voters),
		slowest.Round(100*time.Millisecond)))
}

// memberID returns the ID under which the node asked lists the node of.
func memberID(t *testing.T, asked, of *chaos.Node) string {
	t.Helper()
	for _, m := range asked.Members() {
		if of.MatchesMember(m) {
			return m.ID
		}
	}
	t.Fatalf("%s does not list %s at %s: %v", asked.Name, of.Name, of.Peer, asked.Members())
	return ""
}
