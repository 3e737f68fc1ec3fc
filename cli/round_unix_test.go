//go:build unix

package cli

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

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
