//go:build e2e

package e2e_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// awaitDuplicateRejected waits until a duplicate node logs that it was rejected, either because the original is
// running or because its disk was rolled back. In the latter case it exits.
func awaitDuplicateRejected(t *testing.T, duplicate *testcluster.Node) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, "the duplicate to report that it was rejected", func() error {
		if log := duplicate.Log(); !strings.Contains(log, "another running process uses the same data") &&
			!strings.Contains(log, "was once ahead of its current state") {
			return fmt.Errorf("it has not")
		}
		return nil
	})
}

// wantDataDirRejected checks that the node exits with code 1 and logs the reason.
func wantDataDirRejected(t *testing.T, n *testcluster.Node, reason string) {
	t.Helper()
	if code := n.Wait(); code != 1 {
		t.Errorf("%s exited with code %d, want 1", n.Name, code)
	}
	if !strings.Contains(n.Log(), reason) {
		t.Errorf("the log of %s does not say %q", n.Name, reason)
	}
}

// TestMembership_DuplicateNode_IsRejected starts a node on a copy of a running node's data. The copy must be rejected
// and log why. The original must be unaffected, even after a leader change, because what peers learned from the
// duplicate must not count against it.
func TestMembership_DuplicateNode_IsRejected(t *testing.T) {
	t.Parallel()
	forEachRaftRole(t, func(t testing.TB) *testcluster.Cluster {
		t.Helper()
		return testcluster.Start(t, 3, "--drain-timeout", "1s")
	},
		func(t *testing.T, g *testcluster.Cluster, original *testcluster.Node) {
			all := slices.Clone(g.Nodes)
			tr := startTraffic(t, all...)
			for _, n := range all {
				tr.addStreamHolder(n)
			}
			tr.addRenewingHolder()
			duplicate := g.AddNode(original.Name, append(testcluster.JoinArgs(all...), "--bootstrap-expect", "3")...)
			original.Pause()
			original.CopyDataTo(duplicate.Dir)
			original.Resume()
			tr.awaitService(t)
			duplicate.Start()
			awaitDuplicateRejected(t, duplicate)
			awaitRoles(t, roleCounts{voters: 3}, all...)

			// Restart the leader several times while the duplicate is present, so that other nodes become leader.
			for range all {
				if leader := g.Leader(); leader != original && leader != duplicate { // the duplicate has the original's name
					stopGracefully(t, leader)
					leader.Start()
					leader.AwaitReady()
					awaitRoles(t, roleCounts{voters: 3}, all...)
				}
			}
			if !original.Running() {
				t.Errorf("the original has exited")
			}
			if duplicate.Running() {
				if a := duplicate.Get("/readyz"); a.Status == 200 {
					t.Errorf("the duplicate is ready: %s", a)
				}
			}

			// The duplicate must not replace the original after it stops either, because it is missing entries that
			// the original acknowledged.
			stopGracefully(t, original)
			wantDataDirRejected(t, duplicate, "rolled back")
			original.Start()
			original.AwaitReady()
			awaitRoles(t, roleCounts{voters: 3}, all...)
			tr.finish(g, "a duplicate of a sidecar")
		})
}

// TestMembership_RolledBackDataDir_IsRejected starts a node on an older backup of its data directory. The other nodes
// must reject it, and it must exit with the reason and the remedy.
func TestMembership_RolledBackDataDir_IsRejected(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3, "--drain-timeout", "1s")
	tr := startTraffic(t, g.Nodes...)
	tr.addStreamHolder(g.Nodes[0])
	tr.addRenewingHolder()
	nodes := slices.Clone(g.Nodes)
	if !*long {
		nodes = nodes[:2]
	}
	for i, n := range nodes {
		backup := filepath.Join(t.TempDir(), "backup")
		stopGracefully(t, n)
		n.CopyDataTo(backup)
		for range i { // each node runs one more time after its backup than the last
			n.Start()
			n.AwaitReady()
			tr.awaitService(t)
			stopGracefully(t, n)
		}
		if i == 0 { // the first node runs once and is killed
			n.Start()
			n.AwaitReady()
			tr.awaitService(t)
			n.Kill()
		}
		tr.awaitService(t)
		back := g.AddNode(n.Name, append(testcluster.JoinArgs(g.Nodes[:3]...), "--bootstrap-expect", "3")...)
		testcluster.CopyFiles(t, backup, back.Dir)
		back.Start()
		wantDataDirRejected(t, back, "rolled back")
		n.Start()
		n.AwaitReady()
		awaitRoles(t, roleCounts{voters: 3}, g.Nodes[:3]...)
	}
	tr.finish(g, fmt.Sprintf("%d directories rolled back", len(nodes)))
}
