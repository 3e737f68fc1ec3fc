//go:build e2e

package chaos_test

import (
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

// TestRounds_LateMachines_ReportResult runs a nightly job on several machines, including after an outage of the whole
// cluster.
func TestRounds_LateMachines_ReportResult(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	run := func(at int, round string, job string) chaos.CommandResult {
		n := g.Nodes[at]
		return n.Run("run", "--server", n.API, "nightly", "--round", round, "--verbose", "--", "sh", "-c", job)
	}
	want := func(got chaos.CommandResult, code int, printed, said string) {
		t.Helper()
		if got.ExitCode != code || got.Stdout != printed || !strings.Contains(got.Stderr, said) || said == "" && got.Stderr != "" {
			t.Errorf("%+v, want exit code %d, %q and %q", got, code, printed, said)
		}
	}
	const again = "echo again"

	want(run(0, "monday", "echo sent; exit 3"), 3, "sent\n", "")
	want(run(0, "monday", again), 75, "", "nightly: monday failed on ") // a supervisor retries
	want(run(1, "monday", again), 75, "", " (exit code 3) and will not be retried\n")

	want(run(0, "tuesday", "echo sent"), 0, "sent\n", "")
	want(run(1, "tuesday", again), 0, "", "nightly: tuesday is done (") // the machine was off

	for _, n := range g.Nodes {
		n.Kill()
	}
	g.Nodes[0].Start()
	ran := make(chan chaos.CommandResult)
	go func() { ran <- run(0, "wednesday", "echo sent") }() // there is no quorum yet
	g.Nodes[1].Start()
	g.Nodes[2].Start()
	if got := <-ran; got.ExitCode != 0 || got.Stdout != "sent\n" {
		t.Errorf("after the outage: %+v", got)
	}
	want(run(1, "tuesday", again), 0, "", "nightly: tuesday is done\n")

	g.Nodes[0].Post("/v1/locks/nightly", "round", "thursday", "ttl", "1s", "owner", "web-0:17").Want(t, 201)
	want(run(1, "thursday", again), 75, "", "nightly: thursday started on web-0 but did not finish\n")
}
