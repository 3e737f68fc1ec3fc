//go:build unix

package cli

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// runNightly starts `sidelock run nightly` and grants the lock for validFor.
func runNightly(t *testing.T, ttl, validFor time.Duration, args ...string) (*fakeSidecar, *testProcess, *fakeStream,
	time.Time) {
	t.Helper()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "nightly", "--ttl", ttl.String()}, args...)...)
	h := s.nextStream(t)
	deadline := time.Now().Add(validFor)
	h.grantLock(17, ttl, validFor)
	p.watchCommand()
	return s, p, h, deadline
}

const (
	longTTL     = 20 * time.Second
	loopForever = "while :; do sleep 1; done"

	// wideMarginTTL is for tests that check that the command dies before the deadline. It results in a
	// killSafetyMargin of 1.5 s, which even a busy machine can keep.
	wideMarginTTL = 75 * time.Second

	// shortWait is for tests in which --wait expires. It leaves a busy machine time to send the request first.
	shortWait = "2s"
)

// expectRelease waits for the release and checks that none of the command's processes are alive by then.
func expectRelease(t *testing.T, s *fakeSidecar, h *fakeStream, p *testProcess) {
	t.Helper()
	d := s.nextRelease(t)
	if d.path != "/v1/locks/nightly" || d.lease != h.lease || d.form.Has("not_started") {
		t.Errorf("released %s with lease %q and %v, held with %q", d.path, d.lease, d.form, h.lease)
	}
	if groupAlive(p.commandPID()) {
		t.Error("the lock was released while a process of the command was alive")
	}
	select {
	case <-h.closed:
		t.Error("the stream was closed before the release response; the history would record a disconnect")
	default:
	}
	close(d.proceed)
}

func TestRun_PropagatesExitCode(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]int{"exit 0": 0, "exit 7": 7, "kill -9 $$": 137, "kill -TERM $$": 143} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			s, p, h, _ := runNightly(t, longTTL, longTTL, shellArgs(script)...)
			expectRelease(t, s, h, p)
			if code := p.awaitExit(); code != want {
				t.Errorf("exit code %d, want %d", code, want)
			}
			if log := p.log.String(); log != "" {
				t.Errorf("want no log output, got:\n%s", log)
			}
		})
	}
}

func TestRun_ExportsTokenAndLockName(t *testing.T) {
	t.Parallel()
	s, p, h, _ := runNightly(t, longTTL, longTTL, shellArgs("echo $FENCING_TOKEN $SIDELOCK_LOCK")...)
	p.out.await(t, `17 nightly\n`)
	expectRelease(t, s, h, p)
	p.awaitExit()
}

func TestRun_APIKey_IsNotPassedToCommand(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	cmd := &exec.Cmd{Env: append(os.Environ(), apiKeyEnvVar+"="+testKey)}
	p := startSidelockWith(t, cmd, s, append([]string{"run", "nightly"}, shellArgs("echo key: ${SIDELOCK_API_KEY-none}")...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, `key: none\n`)
	close(s.nextRelease(t).proceed)
	p.awaitExit()
}

// If the variable were honored, a run nested inside the job would inherit it too.
func TestRun_VariableForRunFlag_IsIgnored(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	cmd := &exec.Cmd{Env: append(os.Environ(), "SIDELOCK_LIMIT=3")}
	p := startSidelockWith(t, cmd, s, append([]string{"run", "disk"}, shellArgs("echo limit: $SIDELOCK_LIMIT")...)...)
	h := s.nextStream(t)
	if h.form.Has("limit") {
		t.Errorf("asked for %v", h.form)
	}
	h.grantLock(17, longTTL, longTTL)
	p.out.await(t, `limit: 3\n`)
	close(s.nextRelease(t).proceed)
	p.awaitExit()
	mustContain(t, p.log.String(), "SIDELOCK_LIMIT is not known and was ignored")
}

func TestRun_MultipleLocks_AreAcquiredAtomically(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "b", "a"}, shellArgs("echo $SIDELOCK_LOCK, $FENCING_TOKEN, $SIDELOCK_HELD")...)...)
	h := s.nextStream(t)
	if got := strings.Join(h.form["names"], ","); h.path != "/v1/holds" || got != "b,a" {
		t.Errorf("asked %s for %q", h.path, got)
	}
	h.grantLock(17, longTTL, longTTL)
	p.out.await(t, `b a, 17, lock/b/17 lock/a/17\n`)
	d := s.nextRelease(t)
	if d.path != "/v1/locks/b" || d.lease != h.lease {
		t.Errorf("released %s", d.path) // the sidecar releases all of the locks together
	}
	close(d.proceed)
	p.wantExit(0)
}

// The command must use the same sidecar, because the lock has a different value in another cluster.
func TestRun_ServerFlag_IsPassedToCommand(t *testing.T) {
	t.Parallel()
	s, other := newFakeSidecar(t), newFakeSidecar(t)
	key := writeTempFile(t, "key", testKey)
	p := startSidelock(t, other, append([]string{"run", "nightly", "--server", s.URL, "--api-key-file", key},
		shellArgs("echo $SIDELOCK_SERVER $SIDELOCK_API_KEY_FILE")...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, regexp.QuoteMeta(s.URL+" "+key))
	close(s.nextRelease(t).proceed)
	p.wantExit(0)
}

func TestRun_SendsFlagsToSidecar(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	startSidelock(t, s, "run", "nightly", "--ttl", "9s", "--wait", "30s", "--limit", "3", "--owner", "me",
		"--", "sh", "-c", ":")
	form := s.nextStream(t).form
	for name, want := range map[string]string{"ttl": "9s", "limit": "3", "owner": "me",
		"metadata.command": "sh"} {
		if got := form.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	startSidelock(t, s, "run", "nightly", "--shared", "--no-wait", "--", "sh", "-c", ":")
	form = s.nextStream(t).form
	if form.Get("mode") != "shared" || form.Get("wait") != "0s" || !strings.Contains(form.Get("owner"), ":") {
		t.Errorf("%v", form)
	}
}

func TestRun_ForwardsSignals(t *testing.T) {
	t.Parallel()
	var traps strings.Builder
	signals := map[string]syscall.Signal{"INT": syscall.SIGINT, "HUP": syscall.SIGHUP, "QUIT": syscall.SIGQUIT,
		"USR1": syscall.SIGUSR1,
		"USR2": syscall.SIGUSR2, "WINCH": syscall.SIGWINCH}
	for name := range signals {
		traps.WriteString("trap 'echo got " + name + "' " + name + "; ")
	}
	s, p, h, _ := runNightly(t, longTTL, longTTL, shellArgs(traps.String()+
		"trap 'exit 3' TERM; echo ready; while :; do sleep 0.1; done")...)
	p.out.await(t, "ready")
	for name, number := range signals {
		p.signal(number)
		p.out.await(t, "got "+name+`\n`)
	}
	s.wantNoRelease(t)
	p.signal(syscall.SIGTERM)
	expectRelease(t, s, h, p)
	p.wantExit(3)
}

func TestRun_SignalIgnoredAtStart_StaysIgnored(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c", `trap '' INT HUP; exec "$@"`, "sh"}}
	p := startSidelockWith(t, shell, s, append([]string{"run", "nightly", "--ttl", longTTL.String()},
		shellArgs("trap 'echo usr1' USR1; trap 'echo usr2' USR2; echo ready; while :; do sleep 0.05; done")...)...)
	h := s.nextStream(t)
	h.grantLock(17, longTTL, longTTL)
	p.out.await(t, "ready")
	p.signal(syscall.SIGINT)
	p.signal(syscall.SIGHUP)
	p.signal(syscall.SIGUSR1) // once these two have been delivered, the ignored ones would have been too
	p.out.await(t, "usr1")
	p.signal(syscall.SIGUSR2)
	p.out.await(t, "usr2")
	p.signal(syscall.SIGTERM)
	expectRelease(t, s, h, p)
	if code := p.awaitExit(); code != ExitSignalBase+int(syscall.SIGTERM) {
		t.Errorf("exit code %d", code)
	}
}

func TestRun_SIGINT_ReachesWholeProcessGroup(t *testing.T) {
	t.Parallel()
	// The shell waits for its child, so it would hang if the child did not receive the signal.
	s, p, h, _ := runNightly(t, longTTL, longTTL, shellArgs("trap 'exit 4' INT; sh -c 'echo ready; exec sleep 1000'")...)
	p.out.await(t, "ready")
	p.signal(syscall.SIGINT)
	expectRelease(t, s, h, p)
	p.wantExit(4)
}

func TestRun_NoRenewals_KillsCommandBeforeDeadline(t *testing.T) {
	t.Parallel()
	// Neither the command nor its child exits on SIGTERM.
	s, p, h, deadline := runNightly(t, wideMarginTTL, 4*time.Second,
		append([]string{"--kill-after", "1s"}, shellArgs("trap 'echo asked' TERM; (trap '' TERM; sleep 1000) & "+loopForever)...)...)
	pid := p.commandPID()
	p.out.await(t, "asked")
	s.wantNoRelease(t)
	p.wantCommandAlive()
	p.awaitCommandDead()
	if late := p.deadAt.Sub(deadline); late > 0 {
		t.Errorf("the command lived %s longer than the lock", late)
	}
	expectRelease(t, s, h, p)
	p.wantExit(ExitLockLost)
	if groupAlive(pid) {
		t.Error("a process of the command is still alive")
	}
	mustContain(t, p.log.String(), "lock nightly (token 17) is considered lost: it could not be renewed", "terminating sh",
		"was terminated by SIGKILL", "sidelock show nightly")
}

func TestRun_StderrBlocked_KillsCommandBeforeDeadline(t *testing.T) {
	t.Parallel()
	reading, writing, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reading.Close()
	fillPipe(t, writing)
	s := newFakeSidecar(t)
	p := startSidelockWith(t, &exec.Cmd{Stderr: writing}, s,
		append([]string{"run", "nightly", "--ttl", wideMarginTTL.String(), "--kill-after", "500ms"}, shellArgs(loopForever)...)...)
	writing.Close()
	h := s.nextStream(t)
	deadline := time.Now().Add(4 * time.Second)
	h.grantLock(17, wideMarginTTL, 4*time.Second)
	p.watchCommand()
	h.send(`{"event":"jeopardy","valid_for_ms":3500,"reason":"no_quorum"}`)
	p.awaitCommandDead()
	if late := p.deadAt.Sub(deadline); late > 0 {
		t.Errorf("the command lived %s longer than the lock", late)
	}
	expectRelease(t, s, h, p)
	go func() { _, _ = io.Copy(io.Discard, reading) }() // unblock stderr
	p.wantExit(ExitLockLost)
}

// fillPipe writes to a pipe until its buffer is full.
func fillPipe(t *testing.T, pipe *os.File) {
	t.Helper()
	if err := pipe.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := pipe.Write(make([]byte, 4096)); err != nil {
			return
		}
	}
}

func TestRun_CommandExitsOnSIGTERM_IsNotKilled(t *testing.T) {
	t.Parallel()
	s, p, h, _ := runNightly(t, longTTL, 4*time.Second,
		append([]string{"--kill-after", "3s"},
			shellArgs("trap 'echo cleaning; exit 9' TERM; echo ready; while :; do sleep 0.1; done")...)...)
	expectRelease(t, s, h, p)
	p.wantExit(ExitLockLost)
	mustContain(t, p.out.String(), "cleaning")
	mustContain(t, p.log.String(), "it exited with code 9")
}

func TestRun_LockExpired_KillsCommandImmediately(t *testing.T) {
	t.Parallel()
	_, p, h, _ := runNightly(t, time.Minute, time.Minute,
		append([]string{"--kill-after", "25s"}, shellArgs("trap '' TERM; echo ready; "+loopForever)...)...)
	p.out.await(t, "ready")
	h.send(`{"event":"lost","reason":"expired"}`)
	p.awaitCommandDead() // long before kill-after
	p.wantExit(ExitLockLost)
	mustContain(t, p.log.String(), "is lost: expired")
}

func TestRun_ForceReleased_AllowsGracefulExit(t *testing.T) {
	t.Parallel()
	s, p, h, _ := runNightly(t, time.Minute, time.Minute,
		append([]string{"--kill-after", "20s"}, shellArgs(
			"trap 'echo cleaning; exit 0' TERM; echo ready; while :; do sleep 0.1; done")...)...)
	p.out.await(t, "ready")
	h.send(`{"event":"lost","reason":"force_released","message":"stuck since noon"}`)
	expectRelease(t, s, h, p)
	p.wantExit(ExitLockLost)
	mustContain(t, p.out.String(), "cleaning")
	mustContain(t, p.log.String(), "force_released: stuck since noon")
}

func TestRun_LeftoverProcesses_AreKilledBeforeRelease(t *testing.T) {
	t.Parallel()
	s, p, h, _ := runNightly(t, longTTL, longTTL, append([]string{"--kill-after", "500ms"},
		shellArgs("(trap '' TERM; sleep 1000) & exit 4")...)...)
	expectRelease(t, s, h, p)
	p.awaitCommandDead()
	p.wantExit(4)
	mustContain(t, p.log.String(), "sh exited and left processes behind")
}

func TestRun_LockHeld_Exits75AndNamesHolder(t *testing.T) {
	t.Parallel()
	holders := `"holders":[{"owner":"web-1","token":16,"limit":1,"held_ms":492000,"expires_in_ms":9100,"metadata":{}}]}`
	refusal := `423 {"code":"lock_held","title":"Lock is held","status":423,"retryable":true,"queue_length":1,` + holders
	s := newFakeSidecar(t)
	s.on("GET /v1/locks/nightly", 200, `{"name":"nightly","state":"held","limit":1,"index":9,`+holders)
	p := startSidelock(t, s, append([]string{"run", "nightly", "--no-wait"}, shellArgs("echo ran")...)...)
	s.nextStream(t).send("%s", refusal)
	p.wantExit(ExitLockHeld)
	p.log.await(t, `sidelock run: lock nightly: held by web-1 for 8m12s \(token 16\)\n`)
	if strings.Contains(p.out.String(), "pid") {
		t.Error("the command was run")
	}
}

func TestRun_WaitTimeout_Exits75(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("GET /v1/locks/nightly", 200,
		`{"name":"nightly","state":"held","limit":1,"index":9,"holders":[{"owner":"web-1","token":16,"limit":1,"held_ms":8200,"expires_in_ms":9100}]}`)
	p := startSidelock(t, s, append([]string{"run", "nightly", "--wait", shortWait}, shellArgs("echo ran")...)...)
	h := s.nextStream(t)
	h.send(`{"event":"queued","position":1,"lease":%q}`, h.lease)
	p.wantExit(ExitLockHeld)
	mustContain(t, p.log.String(), "held by web-1", "; waited "+shortWait)
	if strings.Contains(p.out.String(), "pid") {
		t.Error("the command was run")
	}
}

// Without this line, the log of a cron job would not show why nothing is happening.
func TestRun_NoTerminal_ReportsWaitOnce(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("GET /v1/locks/nightly", 200,
		`{"name":"nightly","state":"held","limit":1,"index":9,"holders":[{"owner":"web-1","token":16,"limit":1,"held_ms":8200,"expires_in_ms":9100}]}`)
	p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs("exit 0")...)...)
	h := s.nextStream(t)
	h.send(`{"event":"queued","position":2,"lease":%q}`, h.lease)
	p.log.await(t, `sidelock run: waiting for lock nightly, queue position 2, held by web-1 for 8\.2s \(token 16\)\n`)
	h.send(`{"event":"queued","position":1,"lease":%q}`, h.lease)
	h.grantLock(17, longTTL, longTTL)
	close(s.nextRelease(t).proceed)
	p.awaitExit()
	if n := strings.Count(p.log.String(), "waiting for"); n != 1 {
		t.Errorf("waiting message was logged %d times, want 1: %s", n, p.log)
	}
}

func TestRun_NoResponse_IsNotReportedAsHeld(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.on("GET /v1/locks/nightly", 503,
		`{"code":"no_leader","title":"No Raft leader","status":503,"retryable":true,"detail":"wait"}`)
	p := startSidelock(t, s, append([]string{"run", "nightly", "--wait", shortWait}, shellArgs("echo ran")...)...)
	p.wantExit(ExitFailed)
	mustContain(t, p.log.String(), "sidecar is unreachable")
}

// The command waits for a sidecar, and would otherwise appear to hang.
func TestRun_SidecarDown_GivesAdviceWhileRetrying(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.Close()
	p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs("echo ran")...)...)
	p.log.await(t, `connection refused; no sidecar is running at http://.*: read the end of its log, start it .*; trying again\n`)
	p.signal(syscall.SIGINT)
	p.awaitExit()
}

// A sidecar without a Raft leader may not respond to an acquire before a short --wait expires.
func TestRun_WaitExpiresBeforeResponse_SuggestsStatus(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "nightly", "--wait", shortWait}, shellArgs("exit 0")...)...)
	s.nextStream(t) // never gets a response
	p.wantExit(ExitFailed)
	mustContain(t, p.log.String(), "waited "+shortWait, "no response received in time; `sidelock status` shows")
}

func TestRun_SignalWhileWaiting_LeavesQueue(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs("echo ran")...)...)
	h := s.nextStream(t)
	h.send(`{"event":"queued","position":1,"lease":%q}`, h.lease)
	p.signal(syscall.SIGTERM)
	p.wantExit(143)
	select {
	case <-h.closed:
	case <-time.After(testTimeout):
		t.Error("request is still queued")
	}
}

// Shells, cron, flock and timeout also run such a script.
func TestRun_ScriptWithoutShebang_RunsUnderShell(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, "run", "nightly", "--", writeProgram(t, 0o700, "echo $FENCING_TOKEN $1; exit 7\n"), "fast")
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, "17 fast\n")
	close(s.nextRelease(t).proceed)
	p.wantExit(7)
}

func TestRun_InvalidCommand_FailsBeforeWaiting(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]struct {
		code int
		says string
	}{
		"no-such-command-here":                {ExitCommandNotFound, `command "no-such-command-here" not found in $PATH`},
		"./no-such-command":                   {ExitCommandNotFound, `"./no-such-command" does not exist`},
		"cd / && ls":                          {ExitCommandNotFound, `-- sh -c "cd / && ls"`},
		writeProgram(t, 0o600, "#!/bin/sh\n"): {ExitNotExecutable, "no permission to execute"},
		"LANG=C":                              {ExitCommandNotFound, "-- env LANG=C …"},
		writeProgram(t, 0o700, "\x00\x01"):    {ExitNotExecutable, "neither a script nor an executable"},
	} {
		s := newFakeSidecar(t)
		p := startSidelock(t, s, "run", "nightly", "--", command)
		if strings.HasPrefix(want.says, "neither") { // only detectable by executing it
			h := s.nextStream(t)
			h.grantLock(17, longTTL, longTTL)
			d := s.nextRelease(t)
			if d.form.Get("not_started") != "true" {
				t.Error("the run counts, although the command never ran")
			}
			close(d.proceed)
		}
		if code := p.awaitExit(); code != want.code {
			t.Errorf("%s: exit code %d, want %d", command, code, want.code)
		}
		mustContain(t, p.log.String(), "sidelock run: ", want.says)
		if len(s.streams) > 0 {
			t.Errorf("%s: got a hold request, want none", command)
		}
	}
}
