//go:build unix

package cli

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	// longTTL does not expire during a test. Its killSafetyMargin exceeds testTimeout too.
	longTTL = never
	// longKillAfter is a --kill-after that fits into longTTL, but does not expire during a test.
	longKillAfter = longTTL / 3

	loopForever = "while :; do sleep 1; done"
)

// nightlyArgs returns the arguments for `sidelock run nightly` with a long TTL.
func nightlyArgs(more ...string) []string {
	return append([]string{"run", "nightly", "--ttl", longTTL.String()}, more...)
}

// killAfterArgs is like shellArgs, but also sets --kill-after.
func killAfterArgs(killAfter time.Duration, script string) []string {
	return append([]string{"--kill-after", killAfter.String()}, shellArgs(script)...)
}

// runNightly starts `sidelock run nightly` and grants the lock.
func runNightly(t *testing.T, args ...string) (*fakeSidecar, *testProcess, *fakeStream) {
	t.Helper()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, nightlyArgs(args...)...)
	h := s.nextStream(t)
	h.grantLock(17, longTTL, longTTL)
	p.watchCommand()
	return s, p, h
}

// grantEverything makes s grant every lock and confirm every release until the test ends.
func grantEverything(t *testing.T, s *fakeSidecar) {
	go func() {
		for {
			select {
			case h := <-s.streams:
				h.grantLock(17, longTTL, longTTL)
			case release := <-s.deletes:
				close(release.proceed)
			case <-t.Context().Done():
				return
			}
		}
	}()
}

// grantBriefly grants a lock that a program with longTTL and the given --kill-after considers lost after window. It
// then waits for cond, and returns an error if the lock may have been lost first.
func (s *fakeStream) grantBriefly(t *testing.T, killAfter, window time.Duration, cond func() bool) error {
	t.Helper()
	s.grantLock(17, longTTL, window+killAfter+killSafetyMargin(longTTL))
	if !happensBefore(t, s.sentAfter.Add(window), cond) {
		return errors.New("the command was not ready before the lock was lost")
	}
	return nil
}

// runWithoutRenewals starts `sidelock run nightly` with a lock that is not renewed. The program considers the lock lost
// soon after the script has printed "ready". The real deadline is more than testTimeout after that. If stderr is nil,
// the program writes to its log.
func runWithoutRenewals(t *testing.T, stderr io.Writer, killAfter time.Duration, script string) (
	s *fakeSidecar, p *testProcess, h *fakeStream,
) {
	t.Helper()
	retryIfSlow(t, func(window time.Duration) error {
		s = newFakeSidecar(t)
		p = startSidelockWith(t, &exec.Cmd{Stderr: stderr}, s, nightlyArgs(killAfterArgs(killAfter, script)...)...)
		h = s.nextStream(t)
		return h.grantBriefly(t, killAfter, window, func() bool { return strings.Contains(p.out.String(), "ready") })
	})
	p.watchCommand()
	return s, p, h
}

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
	// The client rightly closes the stream if the test takes a second to respond.
	if h.isClosed() && time.Since(h.sentAfter) < time.Second {
		t.Error("the stream was closed before the release response; the history would record a disconnect")
	}
	close(d.proceed)
}

func TestRun_PropagatesExitCode(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]int{"exit 0": 0, "exit 7": 7, "kill -9 $$": 137, "kill -TERM $$": 143} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			s, p, h := runNightly(t, shellArgs(script)...)
			expectRelease(t, s, h, p)
			if code := p.awaitExit(); code != want {
				t.Errorf("exit code %d, want %d", code, want)
			}
			if log := p.messages(); log != "" {
				t.Errorf("want no log output, got:\n%s", log)
			}
		})
	}
}

func TestRun_ExportsTokenAndLockName(t *testing.T) {
	t.Parallel()
	s, p, h := runNightly(t, shellArgs("echo $FENCING_TOKEN $SIDELOCK_LOCK")...)
	p.out.await(t, `17 nightly\n`)
	expectRelease(t, s, h, p)
	p.awaitExit()
}

func TestRun_Secrets_AreNotPassedToCommand(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	cmd := &exec.Cmd{Env: append(os.Environ(), apiKeyEnvVar+"="+testKey, peerSecretPair)}
	p := startSidelockWith(t, cmd, s, append([]string{"run", "nightly"},
		shellArgs("echo key: ${SIDELOCK_API_KEY-none}, secret: ${SIDELOCK_PEER_SECRET-none}")...)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.out.await(t, `key: none, secret: none\n`)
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
	startSidelock(t, s, "run", "nightly", "--ttl", "9s", "--wait", "1h", "--limit", "3", "--owner", "me",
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
	s, p, h := runNightly(t, shellArgs(traps.String()+
		"trap 'exit 3' TERM; echo ready; while :; do sleep 0.1; done")...)
	p.out.await(t, "ready")
	for name, number := range signals {
		p.signal(number)
		p.out.await(t, "got "+name+`\n`)
	}
	s.wantNoRelease(t)
	p.signal(syscall.SIGTERM)
	expectRelease(t, s, h, p)
	p.wantExit(diedOfSIGINT)
}

func TestRun_SignalIgnoredAtStart_StaysIgnored(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c", `trap '' INT HUP; exec "$@"`, "sh"}}
	p := startSidelockWith(t, shell, s, nightlyArgs(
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
	s, p, h := runNightly(t, shellArgs("trap 'exit 4' INT; sh -c 'echo ready; exec sleep 1000'")...)
	p.out.await(t, "ready")
	p.signal(syscall.SIGINT)
	expectRelease(t, s, h, p)
	p.wantExit(diedOfSIGINT)
}

func TestRun_NoRenewals_KillsCommandBeforeDeadline(t *testing.T) {
	t.Parallel()
	// Neither the command nor its child exits on SIGTERM.
	s, p, h := runWithoutRenewals(t, nil, 50*time.Millisecond, "trap '' TERM; sleep 1000 & echo ready; wait")
	expectRelease(t, s, h, p)
	p.awaitCommandDead()
	p.wantExit(ExitLockLost)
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
	s, p, h := runWithoutRenewals(t, writing, 50*time.Millisecond, "echo ready; "+loopForever)
	writing.Close()
	h.send(`{"event":"jeopardy","reason":"no_quorum"}`)
	p.awaitCommandDead()
	expectRelease(t, s, h, p)
	go func() { _, _ = io.Copy(io.Discard, reading) }() // unblock stderr
	p.wantExit(ExitLockLost)
}

// fillPipe writes to a pipe until its buffer is full.
func fillPipe(t *testing.T, pipe *os.File) {
	t.Helper()
	raw, err := pipe.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) {
		for err == nil {
			_, err = syscall.Write(int(fd), make([]byte, 4096)) // os.Pipe made it non-blocking
		}
	})
	if !errors.Is(err, syscall.EAGAIN) {
		t.Fatalf("got %v, want a full pipe", err)
	}
}

func TestRun_CommandExitsOnSIGTERM_IsNotKilled(t *testing.T) {
	t.Parallel()
	s, p, h := runWithoutRenewals(t, nil, longKillAfter,
		"trap 'echo cleaning; exit 9' TERM; echo ready; while :; do sleep 0.1; done")
	expectRelease(t, s, h, p)
	p.wantExit(ExitLockLost)
	mustContain(t, p.out.String(), "cleaning")
	mustContain(t, p.log.String(), "it exited with code 9")
}

func TestRun_LockExpired_KillsCommandImmediately(t *testing.T) {
	t.Parallel()
	_, p, h := runNightly(t, killAfterArgs(longKillAfter, "trap '' TERM; echo ready; "+loopForever)...)
	p.out.await(t, "ready")
	h.send(`{"event":"lost","reason":"expired"}`)
	p.awaitCommandDead() // long before kill-after
	p.wantExit(ExitLockLost)
	mustContain(t, p.log.String(), "is lost: expired")
}

func TestRun_ForceReleased_AllowsGracefulExit(t *testing.T) {
	t.Parallel()
	s, p, h := runNightly(t, killAfterArgs(longKillAfter,
		"trap 'echo cleaning; exit 0' TERM; echo ready; while :; do sleep 0.1; done")...)
	p.out.await(t, "ready")
	h.send(`{"event":"lost","reason":"force_released","message":"stuck since noon"}`)
	expectRelease(t, s, h, p)
	p.wantExit(ExitLockLost)
	mustContain(t, p.out.String(), "cleaning")
	mustContain(t, p.log.String(), "force_released: stuck since noon")
}

func TestRun_LockHeld_Exits75AndNamesHolder(t *testing.T) {
	t.Parallel()
	holders := `"holders":[{"owner":"web-1","token":16,"limit":1,"held_ms":492000,"expires_in_ms":9100,"metadata":{}}]}`
	refusal := `{"code":"lock_held","title":"Lock is held","status":423,"retryable":true,"queue_length":1,` + holders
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
	simulate(t, func(t *testing.T, s *fakeSidecar) {
		s.on("GET /v1/locks/nightly", 200, nightlyHeld)
		start := time.Now()
		wantExit := s.start(t, "run", "nightly", "--wait", "2s", "--", "true")
		h := s.nextStream(t)
		h.send(`{"event":"queued","position":1,"lease":%q}`, h.lease)
		<-h.closed
		mustContain(t, wantExit(ExitLockHeld).stderr, "held by web-0", "; waited 2s")
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("waited %s, want 2s", took)
		}
	})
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
	simulate(t, func(t *testing.T, s *fakeSidecar) {
		s.on("GET /v1/locks/nightly", 503,
			`{"code":"no_leader","title":"No Raft leader","status":503,"retryable":true,"detail":"wait"}`)
		out := invokeOn(t, s, ExitFailed, "run", "nightly", "--wait", "2s", "--", "true")
		mustContain(t, out.stderr, "sidecar or cluster is unavailable")
	})
}

// The command waits for a sidecar, and would otherwise appear to hang.
func TestRun_SidecarDown_GivesAdviceWhileRetrying(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	s.Close()
	p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs("echo ran")...)...)
	p.log.await(t, `connection refused; no sidecar is running at http://.*: read the end of its log, start it .*; trying again\n`)
	p.signal(syscall.SIGINT)
	p.wantExit(diedOfSIGINT)
}

// A sidecar without a Raft leader may not respond to an acquire before a short --wait expires.
func TestRun_WaitExpiresBeforeResponse_SuggestsStatus(t *testing.T) {
	simulate(t, func(t *testing.T, s *fakeSidecar) {
		wantExit := s.start(t, "run", "nightly", "--wait", "2s", "--", "true")
		s.nextStream(t) // never gets a response
		mustContain(t, wantExit(ExitFailed).stderr, "waited 2s", "no response received in time; `sidelock status` shows")
	})
}

func TestRun_SignalWhileWaiting_LeavesQueue(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, append([]string{"run", "nightly"}, shellArgs("echo ran")...)...)
	h := s.nextStream(t)
	h.send(`{"event":"queued","position":1,"lease":%q}`, h.lease)
	p.signal(syscall.SIGTERM)
	p.wantExit(143)
	testenv.Eventually(t, "the request to leave the queue", h.isClosed)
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

func TestRun_CarriageReturnThatInterpreterAccepts_Runs(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	grantEverything(t, s)
	startSidelock(t, s, nightlyArgs("--", writeProgram(t, 0o700, "#!/bin/echo -w\r\n"))...).wantExit(ExitOK)
}

func TestRun_InvalidCommand_FailsBeforeWaiting(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]struct {
		code int
		says string
	}{
		"no-such-command-here":                           {ExitCommandNotFound, `command "no-such-command-here" not found in $PATH`},
		"./no-such-command":                              {ExitCommandNotFound, `"./no-such-command" does not exist`},
		"cd / && ls":                                     {ExitCommandNotFound, `-- sh -c 'cd / && ls'`},
		writeProgram(t, 0o600, "#!/bin/sh\n"):            {ExitNotExecutable, "no permission to execute"},
		writeProgram(t, 0o700, "#!/bin/sh\r\n"):          {ExitCommandNotFound, "has CRLF line endings"},
		writeProgram(t, 0o700, "#! /usr/bin/env sh\r\n"): {ExitCommandNotFound, "has CRLF line endings"},
		writeProgram(t, 0o700, "#!/bin/sh -e\r\n"):       {ExitCommandNotFound, "has CRLF line endings"},
		"true\r":                           {ExitCommandNotFound, "CRLF line endings"},
		"LANG=C":                           {ExitCommandNotFound, "-- env LANG=C …"},
		writeProgram(t, 0o700, "\x00\x01"): {ExitNotExecutable, "neither a script nor an executable"},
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
