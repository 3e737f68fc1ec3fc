//go:build e2e

package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// maxUpgradeOutage is the longest time for which no lock may be granted during an upgrade.
const maxUpgradeOutage = time.Second

// restartWithRelease gracefully stops a node and restarts it with another binary.
func restartWithRelease(t *testing.T, g *testcluster.Cluster, n *testcluster.Node, program string) {
	t.Helper()
	stopGracefully(t, n)
	startWithRelease(t, g, n, program)
}

// startWithRelease starts a node with another binary. It then checks that every node serves requests, since each may now
// forward commands to a different release.
func startWithRelease(t *testing.T, g *testcluster.Cluster, n *testcluster.Node, program string) {
	t.Helper()
	n.Program = program
	n.Start()
	n.AwaitReady()
	for _, n := range g.Nodes {
		path := "/v1/locks/at-" + n.Name
		a := n.Post(path, "ttl", "1h").Want(t, 201)
		testenv.CheckDuration(t, "a lock at "+n.Name+" after a restart", a.ReceivedAt.Sub(a.SentAt), maxUpgradeOutage)
		n.Get(path+"/history").Want(t, 200)
		n.Delete(path, "lease", a.Body.Lease).Want(t, 200)
	}
}

// awaitSnapshot waits until a sidecar has written a snapshot that includes a log index.
func awaitSnapshot(t *testing.T, n *testcluster.Node, index uint64) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, "a snapshot of "+n.Name, func() error {
		list, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*", "state.bin"))
		for _, path := range list {
			var term, last, millis uint64
			name := filepath.Base(filepath.Dir(path))
			_, err := fmt.Sscanf(name, "%d-%d-%d", &term, &last, &millis)
			if err == nil && last >= index && filepath.Ext(name) == "" { // an unfinished snapshot has an extension
				return nil
			}
		}
		return cmp.Or(err, fmt.Errorf("none of %v includes index %d", list, index))
	})
}

// callNextReleaseOp calls an operation that exists only in the next release and is therefore not in openapi.yaml.
func callNextReleaseOp(t *testing.T, n *testcluster.Node, lease string) (status int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.API+"/v1/next/"+lease, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// TestUpgrade_PartialDowngrade_KeepsState runs two releases in one cluster: the current one and a simulated next one,
// which adds a field to every type that is stored or sent. upgrade_release_test.go upgrades from a real release.
func TestUpgrade_PartialDowngrade_KeepsState(t *testing.T) {
	t.Parallel()
	old, next := "", testcluster.BuildNextRelease(t)
	level := int(lease.NewestLevel()) + 1
	g := testcluster.NewUnstarted(t, 3, "--drain-timeout", "200ms")
	for _, n := range g.Nodes {
		n.Program = old
		n.Start()
	}
	g.AwaitReady()
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()
	for _, n := range g.Nodes {
		restartWithRelease(t, g, n, next)
		awaitSnapshot(t, n, 1)
	}
	if status := callNextReleaseOp(t, g.Nodes[0], testLeaseID(0)); status != 400 {
		t.Errorf("the operation of the next release, just after the upgrade: %d", status)
	}
	status := func(want string) {
		t.Helper()
		testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "status to say "+want, func() error {
			if says := g.Nodes[2].Run("status", "--server", g.Nodes[2].API).Stdout; !strings.Contains(says, want) {
				return errors.New(says)
			}
			return nil
		})
	}
	status(fmt.Sprintf("level %d will be enabled in ", level))
	for _, program := range []string{old, next} {
		for _, n := range g.Nodes[:2] {
			restartWithRelease(t, g, n, program)
		}
		if program == old {
			status("Upgrade n1, n2")
		}
	}
	gap, _ := tr.longestOutage(tr.startedAt)
	testenv.CheckDuration(t, "the longest outage", gap, maxUpgradeOutage)
	tr.finish(g, "an upgrade, half-way back and up again")

	for _, n := range g.Nodes {
		n.Env = append(n.Env, "TEST_RAISE_AFTER=1s")
		n.Start()
	}
	g.AwaitReady()
	n := g.Nodes[0]
	testcluster.Eventually(t, testenv.Timeout, "the next feature level", func() error {
		if a := n.Get("/v1/cluster").Want(t, 200); a.Body.FeatureLevel != level {
			return fmt.Errorf("it is %s", a)
		}
		return nil
	})
	made := n.Post("/v1/leases", "ttl", "1h").Want(t, 201).Body.Lease
	if status := callNextReleaseOp(t, n, made); status != 200 {
		t.Errorf("the operation of the next release, a day later: %d", status)
	}
	fresh := g.AddNode("n4", append(testcluster.JoinArgs(g.Nodes...), "--bootstrap-expect", "3")...)
	fresh.Start()
	testcluster.Eventually(t, testenv.Timeout, "the cluster to reject the old release", func() error {
		if a := fresh.Get("/readyz"); !strings.Contains(a.RawBody, "the cluster uses features of sidelock v99.0.0") {
			return errors.New(a.String())
		}
		return nil
	})
	stopGracefully(t, n)
	n.Program = old
	n.Start()
	if code := n.Wait(); code != 1 || !strings.Contains(n.Log(), "this data needs v99.0.0 or a later release") {
		t.Errorf("the old release exited with code %d, want 1 and a log that names the required release", code)
	}
}
