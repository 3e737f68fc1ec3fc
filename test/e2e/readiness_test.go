//go:build e2e

package e2e_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestProbes_ReadinessTracksClusterAndLivenessDoesNot(t *testing.T) {
	t.Parallel()
	g := testcluster.NewUnstarted(t, 3)
	first := g.Nodes[0]
	first.Start()
	testcluster.Eventually(t, testenv.Timeout, "the API to be open", func() error { return first.Get("/livez").Err })

	// While it waits for its peers, the node is live but not ready, and rejects lock requests.
	first.Get("/livez").Want(t, 200)
	first.Head("/livez").Want(t, 200)
	first.Get("/readyz").Want(t, 503, "not_ready")
	first.Get("/readyz", "quorum", "1").Want(t, 503, "not_ready")
	first.Post("/v1/locks/early", "ttl", "10s").Want(t, 503, "not_ready")
	first.Get("/v1/locks/early").Want(t, 503, "not_ready")
	first.Get("/v1/locks/early", "consistency", "local").Want(t, 503, "not_ready")
	first.Get("/v1/cluster").Want(t, 200)

	g.Nodes[1].Start()
	g.Nodes[2].Start()
	g.AwaitReady()
	for _, n := range g.Nodes {
		n.Get("/readyz").Want(t, 200)
		n.Head("/readyz").Want(t, 200)
		testcluster.Eventually(t, testenv.Timeout, "the quorum probe", func() error {
			if a := n.Get("/readyz", "quorum", "1"); a.Status != 200 {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
	}
	held := first.Post("/v1/locks/kept", "ttl", "1h", "owner", "me").Want(t, 201)
	awaitLocalHolder(t, first, "kept")
	for _, n := range g.NodesExcept(first) {
		n.Kill()
	}
	wantMinority(t, first, held)

	// Once the quorum is restored, the state is unchanged.
	g.Nodes[1].Start()
	testcluster.Eventually(t, testenv.Timeout, "a majority", func() error {
		if a := first.Get("/readyz", "quorum", "1"); a.Status != 200 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	wantHolder(t, first, "kept", "me", held.Body.Token)
	first.Put("/v1/locks/kept", "lease", held.Body.Lease).Want(t, 200)
}

// wantMinority checks the behavior of the last running node of three. It must fail writes promptly, read its local
// replica only on request, and stay ready so that its application keeps receiving traffic.
func wantMinority(t *testing.T, n *testcluster.Node, held testcluster.Response) {
	t.Helper()
	const inTime = 8 * time.Second // the guaranteed 5 s, plus slack for a busy machine
	last := int64(-1)
	for i, call := range []func() testcluster.Response{
		func() testcluster.Response { return n.Post("/v1/locks/none", "ttl", "10s") },
		func() testcluster.Response { return n.Put("/v1/locks/kept", "lease", held.Body.Lease) },
		func() testcluster.Response { return n.Get("/v1/locks/kept") },
	} {
		a := call()
		write := i < 2
		if a.Status != 503 && !(write && a.Status == 504) {
			t.Errorf("without a majority: %s", a)
		}
		testenv.CheckDuration(t, "a request without a quorum", a.ReceivedAt.Sub(a.SentAt), inTime)
		if a.Status == 504 && a.Body.Lease == "" {
			t.Errorf("an unknown outcome without the lease to repeat with: %s", a)
		}
		local := n.Get("/v1/locks/kept", "consistency", "local").Want(t, 200)
		if h := local.Body.Holders; len(h) != 1 || h[0].Token != held.Body.Token {
			t.Errorf("the local read does not show the holder: %s", local)
		}
		age, err := strconv.ParseInt(local.Header.Get("Sidelock-Staleness-Ms"), 10, 64)
		if err != nil || age <= last {
			t.Errorf("its age must grow, and was %d ms before: %v %s", last, local.Header, local)
		}
		last = age
		n.Get("/readyz").Want(t, 200)
	}
	if last < 1000 {
		t.Errorf("partitioned replica reports staleness of %d ms, want at least 1000", last)
	}
	shown := n.Run("show", "--server", n.API, "kept")
	if !strings.Contains(shown.Stdout, "lock kept is held, exclusive, as last seen by this sidecar") {
		t.Errorf("show: %+v", shown)
	}
	n.Get("/livez").Want(t, 200)
	if a := n.Get("/readyz", "quorum", "1"); a.Status != 503 {
		t.Errorf("there is no quorum: %s", a)
	}
}
