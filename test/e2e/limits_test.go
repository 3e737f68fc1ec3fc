//go:build e2e

package e2e_test

import (
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestLimits_ChangedViaFollower_SurviveRestart changes the limits through a follower. Existing leases with shorter
// TTLs remain valid, and restarted nodes use the replicated limits instead of their own flags.
func TestLimits_ChangedViaFollower_SurviveRestart(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3, "--initial-max-leases", "500")
	follower := g.NodesExcept(g.Leader())[0]
	want := func(says string, args ...string) {
		t.Helper()
		ran := follower.Run(append([]string{"limits", "--data-dir", follower.Dir}, args...)...)
		if got := strings.Join(strings.Fields(ran.Stdout), " "); ran.ExitCode != 0 || got != "LIMIT VALUE "+says {
			t.Errorf("%v: exit code %d, %s%s", args, ran.ExitCode, got, ran.Stderr)
		}
	}
	want("max-leases 500 max-state-mib 32 min-ttl 1s")
	// The minimum TTL is at most 10 s, so this lease cannot be longer.
	held := follower.Post("/v1/leases", "ttl", "9s").Want(t, 201).Body
	want("max-leases 500 max-state-mib 64 min-ttl 10s", "--max-state-mib", "64", "--min-ttl", "10s")
	follower.Put("/v1/leases/"+held.Lease).Want(t, 200)
	follower.Post("/v1/leases", "ttl", "9s", "lease", held.Lease).Want(t, 200)
	follower.Post("/v1/locks/new", "ttl", "9s").Want(t, 400, "invalid_request")

	for _, n := range g.Nodes {
		n.Kill()
	}
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
	want("max-leases 500 max-state-mib 64 min-ttl 10s")
	follower.Post("/v1/locks/new", "ttl", "9s").Want(t, 400, "invalid_request")
	follower.Post("/v1/locks/new", "ttl", "10s").Want(t, 201)
}
