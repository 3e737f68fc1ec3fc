//go:build e2e

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// awaitLog waits until a node has logged all of the words.
func awaitLog(t *testing.T, n *testcluster.Node, words ...string) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, n.Name+" to log it", func() error {
		log := n.Log()
		for _, w := range words {
			if !strings.Contains(log, w) {
				return fmt.Errorf("%q is not in its log", w)
			}
		}
		return nil
	})
}

func TestStartup_SingleNodeData_RejectsLargerClusterSize(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 1)
	n := g.Nodes[0]
	held := n.Post("/v1/locks/mine", "ttl", "1h").Want(t, 201).Body
	n.Kill()
	n.Start("--bootstrap-expect", "3", "--join", n.Peer)
	if code := n.Wait(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	awaitLog(t, n, "belongs to a single-node cluster",
		"or start the node with --bootstrap-expect 1 and let the others join it")
	n.Start()
	n.AwaitReady()
	wantHolder(t, n, "mine", n.Name, held.Token)
}

func TestShutdown_LogsReason(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	rival := testcluster.NewUnstarted(t, 1).Nodes[0]
	rival.Start("--api-addr", n.API)
	if code := rival.Wait(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	awaitLog(t, rival, "failed to listen on the API address")
	if log := rival.Log(); strings.Contains(log, "msg=stopping") {
		t.Errorf("it never ran: %s", log)
	}
	n.Terminate()
	n.Wait()
	awaitLog(t, n, `msg=stopping cause="got SIGTERM"`)
}

func TestStartup_DataDirInUse_Fails(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 1)
	n := g.Nodes[0]
	held := n.Post("/v1/locks/mine", "ttl", "1h").Want(t, 201).Body
	twin := testcluster.NewUnstarted(t, 1).Nodes[0]
	twin.Start("--data-dir", n.Dir)
	if code := twin.Wait(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	awaitLog(t, twin, n.Dir, "a sidecar already runs here")
	wantHolder(t, n, "mine", n.Name, held.Token)
}

// TestJoin_DifferentCluster_IsRejected points a member of one cluster at another cluster, and a new node at both.
func TestJoin_DifferentCluster_IsRejected(t *testing.T) {
	parallel(t)
	a, b := testcluster.Start(t, 1), testcluster.Start(t, 1, "--peer-insecure")
	one, other := a.Nodes[0], b.Nodes[0]
	idA := one.Get("/v1/cluster").Want(t, 200).Body.ID
	idB := other.Get("/v1/cluster").Want(t, 200).Body.ID
	if idA == idB {
		t.Fatalf("both clusters have the ID %s", idA)
	}
	held := other.Post("/v1/locks/ours", "ttl", "1h").Want(t, 201).Body
	own := one.Post("/v1/locks/mine", "ttl", "1h").Want(t, 201).Body
	one.Kill()
	one.Start("--bootstrap-expect", "1", "--join", other.Peer)
	one.AwaitReady()
	awaitLog(t, one, "another cluster", idB)

	fresh := testcluster.NewUnstarted(t, 1).Nodes[0]
	fresh.Start("--bootstrap-expect", "3", "--join", one.Peer, "--join", other.Peer, "--join", fresh.Peer)
	awaitLog(t, fresh, "different clusters", idA, idB)
	fresh.Get("/readyz").Want(t, 503, "not_ready")

	for n, id := range map[*testcluster.Node]string{one: idA, other: idB} {
		if c := n.Get("/v1/cluster").Want(t, 200); c.Body.ID != id || len(c.Body.Members) != 1 {
			t.Errorf("want cluster %s of one: %s", id, c)
		}
	}
	wantHolder(t, other, "ours", other.Name, held.Token)
	wantHolder(t, one, "mine", one.Name, own.Token)
	if s := one.Get("/v1/locks/ours").Want(t, 200); s.Body.State != "free" {
		t.Errorf("the lock of another cluster is here: %s", s)
	}
}
