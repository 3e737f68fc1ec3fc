//go:build e2e

package e2e_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestRounds_LateMachines_ReportResult runs a nightly job on several machines, including after an outage of the whole
// cluster.
func TestRounds_LateMachines_ReportResult(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	run := func(at int, round string, job string) testcluster.CommandResult {
		n := g.Nodes[at]
		return n.Run("run", "--server", n.API, "nightly", "--round", round, "--job", "mail", "--verbose", "--", "sh", "-c", job)
	}
	want := func(got testcluster.CommandResult, code int, printed, said string) {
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
	ran := make(chan testcluster.CommandResult)
	go func() { ran <- run(0, "wednesday", "echo sent") }() // there is no quorum yet
	g.Nodes[1].Start()
	g.Nodes[2].Start()
	if got := <-ran; got.ExitCode != 0 || got.Stdout != "sent\n" {
		t.Errorf("after the outage: %+v", got)
	}
	want(run(1, "tuesday", again), 0, "", "nightly: tuesday is done\n")

	// The lease may even expire before the response is sent, so the status is not checked.
	g.Nodes[0].Post("/v1/locks/nightly", "round", "thursday", "ttl", "1s", "owner", "web-0:17")
	want(run(1, "thursday", again), 75, "", "nightly: thursday started on web-0 but did not finish\n")
}

// TestRounds_ScheduledJob_ConflictRerunAndForget follows a job through a conflict, a manual rerun, a change of its
// schedule and its retirement.
func TestRounds_ScheduledJob_ConflictRerunAndForget(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	want := func(code int, output string, args ...string) {
		t.Helper()
		got := n.Run(args...)
		if got.ExitCode != code || !strings.Contains(got.Stdout+got.Stderr, output) {
			t.Fatalf("%q: %+v, want exit code %d and %q", args, got, code, output)
		}
	}
	run := func(schedule string, more ...string) []string {
		return append([]string{"run", "--server", n.API, "report", "--once-per", schedule}, more...)
	}
	// The schedules are yearly and were due yesterday, so that the test stays within one round.
	date := time.Now().UTC().AddDate(0, 0, -1).Format("2 1 *")
	first, moved := "CRON_TZ=UTC 0 3 "+date, "CRON_TZ=UTC 0 5 "+date

	want(1, "", run(first, "--job", "report", "--", "false")...)
	want(78, "--previous-schedule", run(moved, "--", "true")...)
	want(0, "", "run", "--server", n.API, "report", "--", "true")
	want(0, "failed (exit code 1)", "jobs", "--server", n.API)
	want(78, "add --job 'report'", run(first, "--rerun", "--", "echo", "ran")...)
	want(0, "ran", run(first, "--rerun", "--job", "report", "--", "echo", "ran")...)
	want(78, "another command", run(first, "--", "true")...)
	want(0, "done, attempt 2", "jobs", "--server", n.API)
	want(0, "", run(moved, "--previous-schedule", first, "--", "false")...)
	want(78, "", run(first, "--", "true")...)
	want(0, "may run again", "jobs", "forget", "--server", n.API, "report", "--force")
	want(0, "ran", run(first, "--", "echo", "ran")...)
}
