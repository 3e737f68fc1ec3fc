//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// watchProxy checks until ctx is done that a proxy stays ready, never reports the checkpoint as absent, and does not grant
// the finished round again.
func watchProxy(ctx context.Context, t *testing.T, proxy *testcluster.Node) {
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		if a := proxy.Do(ctx, "GET", "/readyz"); a.Status == 503 {
			t.Errorf("%s is not ready: %s", proxy.Name, a)
			return
		}
		if a := proxy.Do(ctx, "GET", "/v1/values/import"); a.Status == 404 {
			t.Errorf("%s reports the checkpoint as absent: %s", proxy.Name, a)
			return
		}
		if a := proxy.Do(ctx, "POST", "/v1/locks/report", "round", "monday"); a.Status == 201 {
			t.Errorf("%s has granted a finished round: %s", proxy.Name, a)
			return
		}
	}
}

// This follows "If all disks are lost" in docs/operations/recovery.md.
func TestRebuild_UnderTemporaryName_ProxiesStayReadyAndSeeOnlyRestoredData(t *testing.T) {
	parallel(t)
	g := startWaitingNodes(t, "--cluster-name", "web")
	voters, n := slices.Clone(g.Nodes), g.Nodes[0]
	for _, name := range testcluster.NumberedNames("p", 2) {
		g.AddNode(name, append(testcluster.JoinArgs(voters...), "--role", "proxy", "--cluster-name", "web",
			"--log-level", "debug")...).Start()
	}
	proxies := g.Nodes[len(voters):]
	wantInit(t, n, 0, "The cluster is ready", "--data-dir", n.Dir)
	g.AwaitReady()
	n.Put("/v1/values/import", "value", "4200").Want(t, 200)
	runRound(t, n, "report", 0, "round", "monday")
	backup := filepath.Join(t.TempDir(), "backup")
	runAgainst(t, n, []string{"backup", backup}, 0)
	before := n.Post("/v1/locks/nightly", "ttl", "1h").Want(t, 201).Body.Token
	oldLeader := g.Leader()

	ctx, stopWatching := context.WithCancel(t.Context())
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer stopWatching()
	for _, proxy := range proxies {
		watchers.Go(func() { watchProxy(ctx, t, proxy) })
	}
	for _, n := range voters {
		n.Kill()
		n.WipeDataDir()
	}
	for _, n := range voters {
		n.Start("--cluster-name", "rebuild")
	}
	wantInit(t, n, 0, "The cluster is ready", "--data-dir", n.Dir)
	if ran := n.Run("restore", "--data-dir", n.Dir, backup); ran.ExitCode != 0 {
		t.Fatalf("restore: %+v", ran)
	}
	for _, n := range voters {
		n.Kill()
	}

	// A node of the new cluster first responds alone at the address of the proxies' former leader.
	oldLeader.Start()
	for _, proxy := range proxies {
		awaitLog(t, proxy, "foreign_cluster")
	}
	for _, n := range voters {
		if n != oldLeader {
			n.Start()
		}
	}
	for _, proxy := range proxies {
		testcluster.Eventually(t, testenv.Timeout, proxy.Name+" to read the checkpoint", func() error {
			if a := proxy.Do(ctx, "GET", "/v1/values/import"); a.Body.Value != "4200" {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
	}
	if after := proxies[0].Post("/v1/locks/nightly").Want(t, 201).Body.Token; after <= before {
		t.Errorf("the token fell from %d to %d", before, after)
	}
}
