//go:build e2e

package e2e_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// voterReplacementTimeout is the guaranteed bound for replacing a dead voter, provided that a non-voter has caught up.
const voterReplacementTimeout = 10 * time.Second

// roleCounts is the expected number of voters, non-voters and proxies, all of which must be healthy.
type roleCounts struct{ voters, nonVoters, proxies int }

func (c roleCounts) check(r testcluster.Roles) error {
	if have := (roleCounts{len(r.Voters), len(r.NonVoters), len(r.Proxies)}); have != c || len(r.Unhealthy) > 0 ||
		r.FailureTolerance != (c.voters-1)/2 {
		return fmt.Errorf("%s; want %+v, all healthy", r, c)
	}
	return nil
}

// awaitRoles waits until each of the nodes is ready and reports that the cluster consists of exactly these nodes, with
// the expected roles. It compares IDs, because a wiped node can be ready while its predecessor of the same name is
// still listed as healthy.
func awaitRoles(t *testing.T, w roleCounts, nodes ...*testcluster.Node) {
	t.Helper()
	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ID())
	}
	slices.Sort(ids)
	for _, n := range nodes {
		testcluster.Eventually(t, testenv.Timeout, n.Name+" to see the expected membership", func() error {
			r := n.Roles()
			if err := w.check(r); err != nil {
				return err
			}
			if !slices.Equal(r.IDs, ids) {
				return fmt.Errorf("%s; the IDs are %v, want %v", r, r.IDs, ids)
			}
			return nil
		})
	}
}

// awaitNodesWithRole waits until the Raft leader lists at least count nodes with the given role, and returns them.
// A new leader does not know the proxies until they have connected to it.
func awaitNodesWithRole(t *testing.T, g *testcluster.Cluster, role string, count int) (nodes []*testcluster.Node) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, fmt.Sprintf("%d nodes with the role %s", count, role), func() error {
		nodes = nil
		for _, m := range g.Leader().Members() {
			for _, candidate := range g.Nodes {
				if m.Role == role && candidate.MatchesMember(m) {
					nodes = append(nodes, candidate)
				}
			}
		}
		if len(nodes) < count {
			return fmt.Errorf("only %v", testcluster.SortedNames(nodes...))
		}
		return nil
	})
	return nodes
}

// removeMember removes the member with the given ID through n's admin socket. It retries while the cluster has no
// leader or too few healthy voters.
func removeMember(t *testing.T, n *testcluster.Node, id string) {
	t.Helper()
	maybeRemoved := false
	testcluster.Eventually(t, testenv.Timeout, "member "+id+" to be removed", func() error {
		a := n.AdminRequest("DELETE", "/v1/cluster/members/"+id)
		maybeRemoved = maybeRemoved || a.Status == 504
		if a.Status == 200 || maybeRemoved && (a.Body.Code == "no_such_member" || a.Body.Code == "not_a_member") {
			return nil
		}
		return fmt.Errorf("%s", a)
	})
}

// stopGracefully sends SIGTERM to a node and checks that it exits with code 0.
func stopGracefully(t *testing.T, n *testcluster.Node) {
	t.Helper()
	n.Terminate()
	wantCleanExit(t, n)
}

func wantCleanExit(t *testing.T, n *testcluster.Node) {
	t.Helper()
	if code := n.Wait(); code != 0 {
		t.Errorf("%s exited with code %d, want 0", n.Name, code)
	}
}
