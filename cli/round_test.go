package cli

import (
	"errors"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/cli/internal/cron"
	"github.com/sidelock/sidelock/client"
)

func TestRound_NotRunHere_DescribesOutcome(t *testing.T) {
	const mine = "2026-12-22T03:00"
	three, clock := 3, func(at time.Time) string { return at.Format("15:04") }
	last := func(name, state string, exit *int) api.Round {
		return api.Round{Name: name, State: state, ExitCode: exit, Owner: "web-0:4711",
			StartedAt: time.Date(2026, 12, 22, 3, 0, 0, 0, time.UTC), Duration: api.Milliseconds(12 * time.Minute / time.Millisecond)}
	}
	for _, c := range []struct {
		err    error
		latest api.Round
		noWait bool
		text   string
		code   int
	}{
		{client.ErrRoundDone, last(mine, "done", new(0)), false, "is done (web-0, 03:12)", ExitOK},
		{client.ErrRoundDone, last("2026-12-23T03:00", "running", nil), false, "is done", ExitOK},
		{client.ErrRoundFailed, last(mine, "failed", &three), false, "failed on web-0 (exit code 3) and will not be retried", ExitLockHeld},
		{client.ErrRoundFailed, last(mine, "lost", nil), false, "started on web-0 but did not finish", ExitLockHeld},
		{client.ErrRoundFailed, api.Round{}, false, "failed and will not be retried", ExitLockHeld},
		{client.ErrHeld, last(mine, "running", nil), false, "is still running on web-0; the next round is due", ExitLockHeld},
		{client.ErrHeld, last(mine, "running", nil), true, "is running on web-0", ExitLockHeld},
		{client.ErrHeld, last("2026-12-21T03:00", "running", nil), false, "was skipped: web-0 is still running 2026-12-21T03:00", ExitLockHeld},
		{client.ErrHeld, last("2026-12-21T03:00", "done", new(0)), false, "was skipped: the lock is held", ExitLockHeld},
		{client.ErrHeld, last(mine, "done", new(0)), false, "is done (web-0, 03:12)", ExitOK}, // finished just as the wait expired
		{client.ErrUnavailable, api.Round{}, false, "was not run on this machine", ExitFailed},
	} {
		r := &runCommand{NoWait: c.noWait, round: scheduledRound{Round: cron.Round{Name: mine}}}
		if text, code := r.describeRoundOutcome(c.err, &c.latest, clock); text != c.text || code != c.code {
			t.Errorf("%v, %s: %q and %d, want %q and %d", c.err, c.latest.State, text, code, c.text, c.code)
		}
	}
}

func TestOwnerHost_StripsPID(t *testing.T) {
	for owner, want := range map[string]string{"web-0:4711": "web-0", "nightly report": "nightly report", "a:b": "a:b", ":1": ":1",
		"red\x1b": "red\uFFFD"} {
		if got := printableOwnerHost(owner); got != want {
			t.Errorf("%q: %q", owner, got)
		}
	}
}

func TestProgress_RoundWaitsForQuorum_ReportsOnce(t *testing.T) {
	log := newOutputBuffer()
	progress := newProgressReporter(&invocation{commandPath: "sidelock run", stderr: log, host: newFakeHost()},
		func(error) { t.Error("given up") })
	progress.sidecarTimeout = time.Hour
	progress.setWaitDeadline("02:59")
	for range 3 {
		progress.reportFailure(&client.Error{Status: 503, Code: api.CodeNoQuorum})
	}
	progress.reportFailure(errors.New("no sidecar responds"))
	progress.out.Flush()
	want := "sidelock run: no quorum; waiting until 02:59\nsidelock run: no sidecar responds; waiting until 02:59\n"
	if got := log.String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFormatTimeOfDay_DistantTime_HasDate(t *testing.T) {
	inv := &invocation{host: hostEnv{timeZone: time.UTC}}
	for hours, layout := range map[time.Duration]string{23: "15:04", -23: "15:04", 25: "2006-01-02 15:04", -25: "2006-01-02 15:04"} {
		if at := time.Now().UTC().Add(hours * time.Hour); inv.formatTimeOfDay(at) != at.Format(layout) {
			t.Errorf("in %d hours: got %s", hours, inv.formatTimeOfDay(at))
		}
	}
}
