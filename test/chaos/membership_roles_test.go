//go:build e2e

package chaos_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

const (
	// convergeTimeout is how long a cluster may take to reach the desired state when no tighter bound is guaranteed.
	// It is generous to allow for busy machines.
	convergeTimeout = 45 * time.Second
	// voterReplacementTimeout is the guaranteed bound for replacing a dead voter, provided that a non-voter has
	// caught up.
	voterReplacementTimeout = 10 * time.Second
)

// roleCounts is the expected number of voters, non-voters and proxies, all of which must be healthy.
type roleCounts struct{ voters, nonVoters, proxies int }

func (w roleCounts) check(r chaos.Roles) error {
	if have := (roleCounts{len(r.Voters), len(r.NonVoters), len(r.Proxies)}); have != w || len(r.Unhealthy) > 0 ||
		r.FailureTolerance != (w.voters-1)/2 {
		return fmt.Errorf("%s; want %+v, all healthy", r, w)
	}
	return nil
}

// awaitRoles waits until each of the nodes reports that the cluster consists of exactly these nodes, with the
// expected roles.
func awaitRoles(t *testing.T, w roleCounts, nodes ...*chaos.Node) {
	t.Helper()
	names := chaos.SortedNames(nodes...)
	for _, n := range nodes {
		chaos.Eventually(t, convergeTimeout, n.Name+" to see the expected membership", func() error {
			r := n.Roles()
			if err := w.check(r); err != nil {
				return err
			}
			if all := slices.Sorted(slices.Values(slices.Concat(r.Voters, r.NonVoters, r.Proxies))); !slices.Equal(all, names) {
				return fmt.Errorf("%s; want %v", r, names)
			}
			return nil
		})
	}
}

// nodesWithRole returns the nodes that have the given role according to n.
func nodesWithRole(t *testing.T, g *chaos.Cluster, n *chaos.Node, role string) (nodes []*chaos.Node) {
	t.Helper()
	for _, m := range n.Members() {
		for _, candidate := range g.Nodes {
			if m.Role == role && candidate.MatchesMember(m) {
				nodes = append(nodes, candidate)
			}
		}
	}
	return nodes
}

// stopGracefully sends SIGTERM to a node and checks that it exits with code 0.
func stopGracefully(t *testing.T, n *chaos.Node) {
	t.Helper()
	n.Terminate()
	wantCleanExit(t, n)
}

func wantCleanExit(t *testing.T, n *chaos.Node) {
	t.Helper()
	if code := n.Wait(); code != 0 {
		t.Errorf("%s exited with code %d, want 0", n.Name, code)
	}
}
