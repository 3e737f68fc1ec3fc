//go:build e2e

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// leaveTimeout is how long a node may take to leave permanently. It covers the drain timeout, the promotion of a
// replacement, and the remaining shutdown.
const leaveTimeout = 12 * time.Second

// TestMembership_AllVotersLeave_NewNodesTakeOver simulates a Deployment that creates all new pods before it
// terminates any old one. Held locks must move to the new nodes.
func TestMembership_AllVotersLeave_NewNodesTakeOver(t *testing.T) {
	parallel(t)
	g := testcluster.NewEmptyCluster(t)
	list := newPeerFile(t)
	args := []string{"--bootstrap-expect", "3", "--ephemeral", "--join", "file:" + list.path, "--drain-timeout", "1s"}
	for _, name := range testcluster.NumberedNames("old-", 3) {
		g.AddNode(name, args...)
	}
	old := g.Nodes
	list.write(t, old...)
	for _, n := range old {
		n.Start()
	}
	g.AwaitReady()
	tr := startTraffic(t, old...)
	for _, n := range old {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()
	for _, name := range testcluster.NumberedNames("new-", 3) {
		g.AddNode(name, args...)
	}
	fresh := g.NodesExcept(old...)
	list.write(t, g.Nodes...)
	for _, n := range fresh {
		n.Start()
	}
	for _, n := range fresh {
		n.AwaitReady()
	}
	tr.pool.set(fresh...)
	begun := time.Now()
	for _, n := range old {
		n.Terminate()
	}
	for _, n := range old {
		wantCleanExit(t, n)
	}
	took := time.Since(begun)
	testenv.CheckDuration(t, "the shutdown of the old nodes", took, leaveTimeout)
	awaitRoles(t, roleCounts{voters: 3}, fresh...)
	tr.finish(g, fmt.Sprintf("three new sidecars joined, then all three old ones left simultaneously within %s",
		took.Round(100*time.Millisecond)))
}

// TestMembership_ScaledToZero_AllNodesExit stops all nodes of an ephemeral cluster simultaneously. None may wait for
// the others. Nodes that are started later form a new cluster with higher tokens.
func TestMembership_ScaledToZero_AllNodesExit(t *testing.T) {
	parallel(t)
	runAttempts(t, scaleToZero)
}

func scaleToZero(t *testing.T, try *attempt) {
	g := testcluster.NewEmptyCluster(t)
	for _, name := range testcluster.NumberedNames("n", 5) {
		g.AddNode(name)
	}
	for _, n := range g.Nodes {
		n.SetArgs(append(testcluster.JoinArgs(g.Nodes...), "--bootstrap-expect", "3", "--ephemeral", "--drain-timeout", "1s")...)
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, roleCounts{3, 2, 0}, g.Nodes...)
	before := g.Nodes[0].Post("/v1/locks/job", "ttl", "1h").Want(t, 201).Body
	id := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.ID
	begun := time.Now()
	for _, n := range g.Nodes {
		n.Terminate()
	}
	for _, n := range g.Nodes {
		wantCleanExit(t, n)
	}
	testenv.CheckDuration(t, "the shutdown of all nodes", time.Since(begun), leaveTimeout)
	for _, n := range g.Nodes {
		if strings.Contains(n.Log(), "failed to leave cluster gracefully") {
			try.Fatalf("%s waited for the others until its timeout", n.Name)
		}
		n.WipeDataDir()
		n.Start()
	}
	g.AwaitReady()
	after := g.Nodes[4].Post("/v1/locks/job", "ttl", "1h").Want(t, 201).Body
	wantIncreasing(t, before.Token, after.Token)
	if now := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.ID; now == id {
		t.Errorf("a cluster with new disks still has ID %s", id)
	}
}

// TestMembership_DuplicateName_IsRejected starts a second node with a name that is in use. It must wait, log the
// reason, and join once the first node is down.
func TestMembership_DuplicateName_IsRejected(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3, "--drain-timeout", "1s")
	all := append([]*testcluster.Node{}, g.Nodes...)
	who := []bool{true}
	if *long {
		who = []bool{true, false}
	}
	for _, leads := range who {
		first := g.Leader()
		if !leads {
			first = withoutNode(all, first)[0]
		}
		second := g.AddNode(first.Name, append(testcluster.JoinArgs(all...), "--bootstrap-expect", "3")...)
		second.Start()
		awaitLog(t, second, "is in use by node")
		second.Get("/readyz").Want(t, 503, "not_ready")
		left := withoutNode(all, first)
		awaitRoles(t, roleCounts{voters: 3}, all...)
		first.Kill()
		second.AwaitReady()
		all = append(left, second)
		awaitRoles(t, roleCounts{voters: 3}, all...)
	}
}

// withoutNode returns the nodes other than except.
func withoutNode(nodes []*testcluster.Node, except *testcluster.Node) (left []*testcluster.Node) {
	for _, n := range nodes {
		if n != except {
			left = append(left, n)
		}
	}
	return left
}

// Kubernetes kills a sidecar two seconds after SIGTERM if the application has used the whole grace period.
func TestMembership_LeaveCommandOrSIGTERM_GivesUpVoteWhileServing(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3, "--ephemeral", "--drain-timeout", "1h")
	survivor, hooked, draining := g.Nodes[0], g.Nodes[1], g.Nodes[2]
	held := draining.Post("/v1/locks/kept", "ttl", "1h", "owner", "me").Want(t, 201).Body
	hooked.Post("/v1/cluster/leave").Want(t, 403, "forbidden")
	if out, code := testcluster.RunProgram(t, "leave", "--data-dir", hooked.Dir); code != 0 {
		t.Fatalf("exit code %d: %s", code, out)
	}
	draining.Terminate()
	testcluster.Eventually(t, testenv.Timeout, "both nodes to become proxies", func() error {
		return roleCounts{voters: 1, proxies: 2}.check(survivor.Roles())
	})
	for _, n := range g.Nodes {
		testcluster.Eventually(t, testenv.Timeout, "the status of "+n.Name+" to say who has left", func() error {
			out, _ := testcluster.RunProgram(t, "status", "--server", "http://"+n.API)
			if !strings.Contains(out, hooked.Name+" and "+draining.Name+" have left") {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
	for _, n := range g.NodesExcept(survivor) {
		n.Post("/v1/locks/"+n.Name).Want(t, 201)
		n.Kill()
	}
	wantHolder(t, survivor, "kept", "me", held.Token)
}

// All pods are deleted together, but the application of one keeps working.
func TestMembership_LastVoter_WaitsForLeavingNode(t *testing.T) {
	parallel(t)
	for _, end := range []string{"replacement", "other node stops", "second signal"} {
		t.Run(end, func(t *testing.T) {
			g := testcluster.Start(t, 3, "--ephemeral", "--drain-timeout", "0s")
			last, busy, idle := g.Nodes[0], g.Nodes[1], g.Nodes[2]
			held := busy.Post("/v1/locks/kept", "ttl", "1h", "owner", "me").Want(t, 201).Body
			busy.AdminRequest("POST", "/v1/cluster/leave").Want(t, 200)
			idle.Terminate()
			wantCleanExit(t, idle)
			testcluster.Eventually(t, testenv.Timeout, "one voter to remain", func() error {
				return roleCounts{voters: 1, proxies: 1}.check(last.Roles())
			})
			last.Terminate()
			awaitLog(t, last, "last voter is waiting")
			switch end {
			case "replacement":
				successor := g.AddNode("new", append(testcluster.JoinArgs(last, busy), "--bootstrap-expect", "3", "--ephemeral")...)
				successor.Start()
				wantCleanExit(t, last)
				wantHolder(t, successor, "kept", "me", held.Token)
			case "other node stops":
				busy.Terminate()
				wantCleanExit(t, busy)
				wantCleanExit(t, last)
			case "second signal":
				last.Terminate()
				last.Wait()
			}
		})
	}
}
