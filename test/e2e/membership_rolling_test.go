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

// TestRollingRestart_KeepsLocks gracefully stops each node in turn and restarts it with its data.
func TestRollingRestart_KeepsLocks(t *testing.T) {
	parallel(t)
	rounds := 1
	if *long {
		rounds = 4
	}
	g := testcluster.Start(t, 3, "--drain-timeout", "1s")
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()
	for range rounds {
		for _, n := range g.Nodes {
			stopGracefully(t, n)
			n.Start()
			n.AwaitReady()
			awaitRoles(t, roleCounts{voters: 3}, g.Nodes...)
		}
	}
	tr.finish(g, fmt.Sprintf("%d rolling restarts of three", rounds))
}

// TestRollout_EveryNodeReplaced_KeepsLocks replaces nodes as a Deployment does: it starts a node with a new name and
// an empty disk, and stops an old one when the new one is ready. A peer file lists all current nodes, like a headless
// service.
func TestRollout_EveryNodeReplaced_KeepsLocks(t *testing.T) {
	parallel(t)
	size, full := 3, roleCounts{voters: 3}
	if *long {
		size, full = 7, roleCounts{3, 2, 2}
	}
	g := testcluster.NewEmptyCluster(t)
	list := newPeerFile(t)
	args := []string{"--bootstrap-expect", "3", "--ephemeral", "--join", "file:" + list.path, "--drain-timeout", "1s"}
	for _, name := range testcluster.NumberedNames("old-", size) {
		g.AddNode(name, args...)
	}
	list.write(t, g.Nodes...)
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, full, g.Nodes...)
	now := g.Nodes
	tr := startTraffic(t, now...)
	// One client stays on a sidecar until it stops, one renews through any sidecar, and one is added on each new
	// sidecar.
	tr.addStreamHolder(now[len(now)-1])
	tr.addRenewingHolder()
	var undisturbed []*steadyHolder
	for i := range size {
		fresh := g.AddNode(fmt.Sprint("new-", i+1), args...)
		list.write(t, append(now, fresh)...)
		fresh.Start()
		fresh.AwaitReady()
		undisturbed = append(undisturbed, tr.addStreamHolder(fresh))
		old := now[0]
		now = append(append([]*testcluster.Node{}, now[1:]...), fresh)
		tr.pool.set(now...)
		stopGracefully(t, old)
		list.write(t, now...)
		awaitRoles(t, full, now...)
	}
	for _, s := range undisturbed {
		if s.reconnects > 0 {
			t.Errorf("%s was held at a sidecar that was not stopped, but its stream closed", s.path)
		}
	}
	tr.finish(g, fmt.Sprintf("all %d sidecars replaced by fresh ones", size))
}

// TestRollout_MachineDown_DeploymentKeepsService simulates a Deployment rollout while a machine is down. A new pod
// must replace the lost voter before another pod stops.
func TestRollout_MachineDown_DeploymentKeepsService(t *testing.T) {
	parallel(t)
	g := testcluster.NewEmptyCluster(t)
	list := newPeerFile(t)
	args := []string{"--bootstrap-expect", "3", "--ephemeral", "--join", "file:" + list.path, "--drain-timeout", "1s"}
	for _, name := range testcluster.NumberedNames("old-", 3) {
		g.AddNode(name, args...)
	}
	list.write(t, g.Nodes...)
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
	lost, next, last := g.Nodes[0], g.Nodes[1], g.Nodes[2]
	lost.Kill()
	fresh := g.AddNode("new-1", args...)
	list.write(t, g.Nodes...)
	fresh.Start()
	testcluster.Eventually(t, testenv.Timeout, "the new pod to vote", func() error {
		if r := last.Roles(); !slices.Contains(r.Voters, fresh.Name) {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	tr := startTraffic(t, fresh, last)
	tr.awaitService(t)
	began := time.Now()
	stopGracefully(t, next)
	tr.awaitService(t)
	gap, _ := tr.longestOutage(began)
	testenv.CheckDuration(t, "the longest outage", gap, maxUpgradeOutage)
}
