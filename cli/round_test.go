package cli

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"syscall"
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

// oncePerArgs returns the arguments for a daily job whose round started in the current hour, so that the next round
// is far away whenever the test runs.
func oncePerArgs(more ...string) []string {
	return append([]string{"run", "nightly", "--once-per", fmt.Sprintf("0 %d * * *", time.Now().UTC().Hour())}, more...)
}

func TestRunOncePer_Granted_SendsRoundAndExitCode(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, oncePerArgs("--max-attempts", "2", "--", "sh", "-c", `echo "round $SIDELOCK_ROUND"; exit 3`)...)
	h := s.nextStream(t)
	name := h.form.Get("round")
	if _, err := time.Parse("2006-01-02T15:04", name); err != nil || h.form.Get("max_attempts") != "2" || h.form.Get("next_run_in") == "" {
		t.Errorf("%v, %v", err, h.form)
	}
	h.grantLock(17, longTTL, longTTL)
	d := s.nextRelease(t)
	if got := d.form.Get("exit_code"); got != "3" || d.form.Has("not_started") {
		t.Errorf("released with %v", d.form)
	}
	close(d.proceed)
	if code := p.awaitExit(); code != 3 || !strings.Contains(p.out.String(), "round "+name+"\n") {
		t.Errorf("exit code %d, %q", code, p.out)
	}
}

// requestOfRun returns the parameters with which `sidelock run nightly` requests its lock. It runs the command on a
// fake clock, because a command that starts just before its next round gives up within a second.
func requestOfRun(t *testing.T, flags ...string) (form url.Values) {
	t.Helper()
	simulate(t, func(t *testing.T, s *fakeSidecar) {
		wantExit := s.start(t, slices.Concat([]string{"run", "nightly"}, flags, []string{"--", "true"})...)
		h := s.nextStream(t)
		form = h.form
		h.send(`{"code":"round_done","title":"Round is done","status":409}`)
		wantExit(ExitOK)
	})
	return form
}

// The job must survive a restart of its sidecar.
func TestRunOncePer_NoTTLFlag_UsesLongTTL(t *testing.T) {
	for flags, want := range map[string]string{"0 0 * * *": "5m0s", "*/20 * * * *": "2m0s", "* * * * *": "15s"} {
		if got := requestOfRun(t, "--once-per", flags).Get("ttl"); got != want {
			t.Errorf("--once-per %s: TTL %s, want %s", flags, got, want)
		}
	}
}

func TestRunOncePer_DoneByAnother_IsSilentUnlessVerbose(t *testing.T) {
	t.Parallel()
	for _, verbose := range []bool{false, true} {
		s := newFakeSidecar(t)
		p := startSidelock(t, s, append(oncePerArgs(fmt.Sprint("--verbose=", verbose)), shellArgs("echo ran")...)...)
		h, want := s.nextStream(t), ""
		h.send(`{"code":"round_done","title":"Round is done","status":409}`)
		p.wantExit(0)
		if verbose {
			want = "sidelock run: nightly: " + h.form.Get("round") + " is done\n"
		}
		if p.messages() != want || p.out.String() != "" {
			t.Errorf("got %q, want %q; output %q", p.log, want, p.out)
		}
	}
}

func TestRunOncePer_WaitExpires_DoesNotBlameNextRound(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, oncePerArgs("--wait", "1h", "--", "true")...)
	h := s.nextStream(t)
	s.on("GET /v1/locks/nightly", 200, fmt.Sprintf(`{"round":{"name":%q,"state":"running","owner":"web-0:1"}}`, h.form.Get("round")))
	h.send(`{"code":"lock_held","title":"Lock is held","status":423}`)
	p.wantExit(ExitLockHeld)
	mustContain(t, p.log.String(), "is still running on web-0; waited 1h")
}

func TestFormatTimeOfDay_DistantTime_HasDate(t *testing.T) {
	inv := &invocation{host: hostEnv{timeZone: time.UTC}}
	for hours, layout := range map[time.Duration]string{23: "15:04", -23: "15:04", 25: "2006-01-02 15:04", -25: "2006-01-02 15:04"} {
		if at := time.Now().UTC().Add(hours * time.Hour); inv.formatTimeOfDay(at) != at.Format(layout) {
			t.Errorf("in %d hours: got %s", hours, inv.formatTimeOfDay(at))
		}
	}
}

// A job may handle SIGTERM by exiting with 0 even though its work is only half done.
func TestRunOncePer_LostWhileJobRuns_OmitsExitCode(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, oncePerArgs("--", "sh", "-c", "trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done")...)
	h := s.nextStream(t)
	h.grantLock(17, longTTL, longTTL)
	p.out.await(t, "ready")
	h.send(`{"event":"lost","reason":"force_released","message":"stuck"}`)
	d := s.nextRelease(t)
	if d.form.Has("exit_code") {
		t.Errorf("released with %v", d.form)
	}
	close(d.proceed)
	p.wantExit(ExitLockLost)
}

func TestRunOncePer_SignalDuringOutage_CancelsRelease(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, oncePerArgs("--", "sh", "-c", "exit 0")...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	s.nextRelease(t) // never gets a response
	p.signal(syscall.SIGTERM)
	p.wantExit(0)
	mustContain(t, p.log.String(), "failed to report that")
}

func TestRunOncePer_StoppedDuringOutage_ExitsAfterOneSignal(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, oncePerArgs("--", "sh", "-c", "echo ready; exec sleep 1000")...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, "ready")
	p.signal(syscall.SIGTERM)
	s.nextRelease(t) // never gets a response
	p.wantExit(ExitSignalBase + int(syscall.SIGTERM))
	mustContain(t, p.log.String(), "failed to report that")
}

// A job that was cut short must not complete its round, whatever its exit code.
func TestRunOncePer_WorkIsStopped_RoundFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		flag   string
		signal syscall.Signal
		code   int
	}{
		{"--timeout=500ms", 0, ExitTimedOut},
		{"--on-lost=true", syscall.SIGTERM, ExitFailed},
		{"--on-lost=true", syscall.SIGHUP, ExitFailed},
		{"--max-attempts=1", syscall.SIGTERM, ExitFailed},
	} {
		t.Run(fmt.Sprint(c.flag, " ", c.signal), func(t *testing.T) {
			t.Parallel()
			s := newFakeSidecar(t)
			p := startSidelock(t, s, oncePerArgs(c.flag, "--", "sh", "-c", "trap 'exit 0' HUP TERM; echo ready; while :; do sleep 0.1; done")...)
			s.nextStream(t).grantLock(17, longTTL, longTTL)
			if c.signal != 0 {
				p.out.await(t, "ready")
				p.signal(c.signal)
			}
			d := s.nextRelease(t)
			if got := d.form.Get("exit_code"); got != fmt.Sprint(c.code) {
				t.Errorf("reported exit code %q, want %d", got, c.code)
			}
			close(d.proceed)
			p.wantExit(c.code)
		})
	}
}
