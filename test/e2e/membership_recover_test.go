//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestRecover_QuorumLost_RestoresService loses two of three nodes, along with grants that the third never received,
// and recovers the third. The locks that it knew of must still be held, new tokens must exceed all old ones, and new
// nodes must be able to join. When the lost nodes return together, they must be rejected with an explanation.
func TestRecover_QuorumLost_RestoresService(t *testing.T) {
	t.Parallel()
	forEachRaftRole(t, func(t testing.TB) *testcluster.Cluster {
		t.Helper()
		return testcluster.Start(t, 3, "--drain-timeout", "500ms")
	},
		func(t *testing.T, g *testcluster.Cluster, survivor *testcluster.Node) {
			lost := g.NodesExcept(survivor)
			kept := survivor.Post("/v1/locks/kept", "ttl", "5m").Want(t, 201).Body
			awaitLocalHolder(t, survivor, "kept")
			survivor.Kill()
			greatest := kept.Token
			for i := range 20 { // grants that the survivor does not receive
				a := lost[0].Post(fmt.Sprint("/v1/locks/unheard-", i), "ttl", "5m").Want(t, 201)
				greatest = max(greatest, a.Body.Token)
			}
			for _, n := range lost {
				n.Kill()
			}

			r := survivor.Run("recover", "--yes", "--data-dir", survivor.Dir)
			if r.ExitCode != 0 {
				t.Fatalf("recover exited with code %d:\n%s%s", r.ExitCode, r.Stdout, r.Stderr)
			}
			survivor.Start()
			survivor.AwaitReady()
			wantHolder(t, survivor, "kept", kept.Owner, kept.Token)
			if next := survivor.Post("/v1/locks/next", "ttl", "5m").Want(t, 201).Body; next.Token <= greatest {
				t.Errorf("token %d after %d", next.Token, greatest)
			}

			for _, n := range lost {
				n.Start()
			}
			for _, n := range lost {
				wantDataDirRejected(t, n, "was replaced by cluster")
				n.WipeDataDir()
			}
			for _, n := range lost {
				n.Start()
			}
			awaitRoles(t, roleCounts{voters: 3}, g.Nodes...)
			for _, n := range g.Nodes {
				wantHolder(t, n, "kept", kept.Owner, kept.Token)
			}
		})
}
