//go:build e2e

package chaos_test

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/chaos"
)

// longestGap is how long no lock may be granted during an upgrade.
const longestGap = time.Second

// upgrade stops a sidecar in order, and starts it again as another release. Then all sidecars must serve:
// each may forward its commands to another release.
func upgrade(t *testing.T, g *chaos.Group, n *chaos.Node, program string) {
	t.Helper()
	stop(t, n)
	n.Program = program
	n.Start()
	n.AwaitReady()
	for _, n := range g.Nodes {
		path := "/v1/locks/at-" + n.Name
		a := n.Post(path, "ttl", "1m").Want(t, 201)
		if took := a.Got.Sub(a.Sent); took > longestGap {
			t.Errorf("a lock at %s after the upgrade took %v", n.Name, took)
		}
		n.Get(path+"/history").Want(t, 200)
		n.Delete(path, "lease", a.Body.Lease).Want(t, 200)
	}
}

// awaitSnapshot waits until a sidecar has written a snapshot.
func awaitSnapshot(t *testing.T, n *chaos.Node) {
	t.Helper()
	chaos.Until(t, 20*time.Second, "a snapshot of "+n.Name, func() error {
		list, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*", "state.bin"))
		if err == nil && len(list) == 0 {
			err = errors.New("none yet")
		}
		return err
	})
}

// callNext calls the operation of the next release, which openapi.yaml does not have.
func callNext(t *testing.T, n *chaos.Node, lease string) (status int) {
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

// TestUpgrade_HalfWayBack_LosesNothing runs two releases in one group: this one, and the next one, which has
// a further field in each type that is stored or sent. docs/releases.md says how the last release becomes
// the old one.
func TestUpgrade_HalfWayBack_LosesNothing(t *testing.T) {
	t.Parallel()
	old, next := "", chaos.Build(t, "", "nextrelease")
	level := int(lease.NewestLevel()) + 1
	g := chaos.Plan(t, 3, "--drain-timeout", "200ms")
	for _, n := range g.Nodes {
		n.Program = old
		n.Start()
	}
	g.AwaitReady()
	tr := startTraffic(t, g.Nodes...)
	for _, n := range g.Nodes {
		tr.holdAt(n)
	}
	tr.renewed()
	for _, n := range g.Nodes {
		upgrade(t, g, n, next)
		awaitSnapshot(t, n)
	}
	if status := callNext(t, g.Nodes[0], ownLease(0)); status != 400 {
		t.Errorf("the operation of the next release, just after the upgrade: %d", status)
	}
	status := func(want string) {
		t.Helper()
		chaos.UntilSeldom(t, 10*time.Second, "status to say "+want, func() error {
			if says := g.Nodes[2].Run("status", "--server", g.Nodes[2].API).Stdout; !strings.Contains(says, want) {
				return errors.New(says)
			}
			return nil
		})
	}
	status(fmt.Sprintf("level %d starts in ", level))
	for _, program := range []string{old, next} {
		for _, n := range g.Nodes[:2] {
			upgrade(t, g, n, program)
		}
		if program == old {
			status("Upgrade n1, n2")
		}
	}
	if gap, at := tr.awayFor(tr.begun); gap > longestGap {
		t.Errorf("no lock was granted for %v, until %v", gap, at.Sub(tr.begun))
	}
	tr.finish(g, "an upgrade, half-way back and up again")

	for _, n := range g.Nodes {
		n.Env = append(n.Env, "TEST_RAISE_AFTER=1s")
		n.Start()
	}
	g.AwaitReady()
	n := g.Nodes[0]
	chaos.Until(t, 20*time.Second, "the next feature level", func() error {
		if a := n.Get("/v1/cluster").Want(t, 200); a.Body.Level != level {
			return fmt.Errorf("it is %s", a)
		}
		return nil
	})
	made := n.Post("/v1/leases", "ttl", "1h").Want(t, 201).Body.Lease
	if status := callNext(t, n, made); status != 200 {
		t.Errorf("the operation of the next release, a day later: %d", status)
	}
	fresh := g.Add("n4", append(chaos.Join(g.Nodes...), "--cluster-size", "3")...)
	fresh.Start()
	chaos.Until(t, 20*time.Second, "the group to refuse the old release", func() error {
		if a := fresh.Get("/readyz"); !strings.Contains(a.Raw, "the group uses features of sidelock v99.0.0") {
			return errors.New(a.String())
		}
		return nil
	})
	stop(t, n)
	n.Program = old
	n.Start()
	if code := n.Wait(); code != 1 || !strings.Contains(n.Log(), "this data needs v99.0.0 or a later release") {
		t.Errorf("the old release ended with %d, and does not say which one the data needs", code)
	}
}
