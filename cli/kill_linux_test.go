package cli

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// Each process of the chain exits before a scan of /proc gets to it.
func TestRun_SelfRespawningProcess_IsKilled(t *testing.T) {
	t.Parallel()
	for name, wrapper := range map[string]string{"same group": "", "own group": "timeout 1000", "own session": "setsid --wait"} {
		t.Run(name, func(t *testing.T) {
			s, p, _ := runNightly(t, shellArgs(
				`echo 'if [ -e "$ALIVE" ]; then sh "$0" & fi' >"$ALIVE.sh"; `+wrapper+` sh "$ALIVE.sh"; sleep 0.1; kill $$`)...)
			release := s.nextRelease(t)
			p.awaitCommandDead()
			close(release.proceed)
			p.wantExit(ExitSignalBase + int(syscall.SIGTERM))
		})
	}
}

func TestRun_ProgramKilled_KillsGroupAndKeepsLock(t *testing.T) {
	t.Parallel()
	s, p, h := runNightly(t, shellArgs(
		`trap 'sh -c "echo working; exec sleep 1000"' USR1; echo ready; while :; do sleep 0.05; done`)...)
	p.out.await(t, "ready")
	p.signal(syscall.SIGUSR1) // is forwarded only after the program has finished starting the command
	p.out.await(t, "working")
	wantReleaseOnDisconnect(t, s, false)
	p.signal(syscall.SIGKILL)
	p.awaitCommandDead()
	testenv.Eventually(t, "the connection to close", h.isClosed)
}

// daemonScript starts a process that nothing links to the command, and prints "ready" once it runs.
const daemonScript = `(env -i setsid /bin/sh -c 'trap "" TERM; echo pid $$; echo ready; exec sleep 1000' &)`

func TestRun_ProgramKilled_KillsDaemonWithoutShell(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	const hideShell = `mount --bind /dev/null "$(realpath /bin/sh)"; "$@"; exec sleep 1000`
	const script = `exec 3<>"$ALIVE"; echo pid 999999999; setsid --fork bash -c 'echo ready; exec sleep 1000'
		until [ -e "$ALIVE.go" ]; do sleep 0.02; done; kill -KILL $PROGRAM_PID; exec sleep 1000`
	p := startSidelockWith(t, inNamespaces(t, hideShell), s, nightlyArgs("--", "bash", "-c", script)...)
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	p.watchCommand()
	p.out.await(t, "ready")
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.awaitCommandDead()
}

// Nothing would stop the work after a second kill.
func TestRun_ShimKilled_KillsDaemonBeforeRelease(t *testing.T) {
	t.Parallel()
	s, p, h := runNightly(t, shellArgs(`echo shim $PPID; `+daemonScript+`; exec sleep 1000`)...)
	p.out.await(t, "ready")
	shim, _ := strconv.Atoi(p.out.await(t, `shim (\d+)\n`)[1])
	if err := syscall.Kill(shim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	release := s.nextRelease(t)
	wantPrintedGroupsDead(t, p)
	if release.lease != h.lease {
		t.Errorf("released lease %q, want %q", release.lease, h.lease)
	}
	close(release.proceed)
	p.wantExit(ExitSignalBase + int(syscall.SIGKILL))
}

// Some versions of pidof select both, because they have the same executable. The program is stopped so that it cannot act.
func TestRun_ProgramAndShimKilled_KernelKillsGroup(t *testing.T) {
	t.Parallel()
	_, p, _ := runNightly(t, shellArgs(`trap 'sleep 1000 & echo shim $PPID' USR1; echo ready; while :; do sleep 0.05; done`)...)
	p.out.await(t, "ready")
	p.signal(syscall.SIGUSR1) // is forwarded only after the shim has finished starting the command
	shim, _ := strconv.Atoi(p.out.await(t, `shim (\d+)\n`)[1])
	p.signal(syscall.SIGSTOP)
	awaitState(t, p.programPID(), "T")
	if err := syscall.Kill(shim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	p.awaitCommandDead()
}

// A service manager signals every process of a service, and a user may stop any of them.
func TestRun_ShimSignaled_StillReportsExit(t *testing.T) {
	t.Parallel()
	s, p, h := runNightly(t, shellArgs(`for s in HUP INT QUIT TERM ABRT USR1 USR2 PIPE TSTP STOP; do kill -$s $PPID; done; exit 3`)...)
	expectRelease(t, s, h, p)
	p.wantExit(3)
}

func TestRun_WorkIsStopped_KillsDaemonBeforeRelease(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*testProcess, *fakeStream){
		"loss":           func(_ *testProcess, h *fakeStream) { h.send(`{"event":"lost","reason":"force_released"}`) },
		"SIGINT":         func(p *testProcess, _ *fakeStream) { p.signal(syscall.SIGINT) },
		"SIGHUP":         func(p *testProcess, _ *fakeStream) { p.signal(syscall.SIGHUP) },
		"command killed": func(p *testProcess, _ *fakeStream) { _ = syscall.Kill(p.commandPID(), syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			script := `trap 'exit 1' HUP INT; ` + daemonScript + `; while :; do sleep 0.02; done`
			s, p, h := runNightly(t, append([]string{"--linger=50ms"}, killAfterArgs(0, script)...)...)
			p.out.await(t, "ready")
			stop(p, h)
			s.nextRelease(t)
			wantPrintedGroupsDead(t, p)
		})
	}
}

// A server that puts itself into the background would otherwise run on every candidate's machine.
func TestDaemon_CommandFailsOrIsService_IsStoppedBeforeRelease(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		verb       string
		code, want int
	}{{"run", 3, 3}, {"elect", 3, 3}, {"elect", 0, ExitFailed}} {
		t.Run(fmt.Sprint(c.verb, " ", c.code), func(t *testing.T) {
			t.Parallel()
			s := newFakeSidecar(t)
			script := fmt.Sprintf(`%s; until [ -e "$ALIVE.go" ]; do sleep 0.02; done; exit %d`, daemonScript, c.code)
			p := startSidelock(t, s, append([]string{c.verb, "web", "--ttl=1h", "--linger=50ms"}, killAfterArgs(0, script)...)...)
			s.nextStream(t).grant(17)
			p.out.await(t, "ready")
			if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
				t.Fatal(err)
			}
			release := s.nextRelease(t)
			wantPrintedGroupsDead(t, p)
			close(release.proceed)
			p.wantExit(c.want)
			mustContain(t, p.log.String(), "Keep a server in the foreground")
		})
	}
}

func wantPrintedGroupsDead(t *testing.T, p *testProcess) {
	t.Helper()
	for _, m := range pidLine.FindAllStringSubmatch(p.out.String(), -1) {
		if group, err := strconv.Atoi(m[1]); err != nil || groupAlive(group) {
			t.Errorf("lock was released while process group %d is alive (error: %v)", group, err)
		}
	}
}

func wantReleaseOnDisconnect(t *testing.T, s *fakeSidecar, want bool) {
	t.Helper()
	if got := s.sawSocketHeader.Load(); got != want {
		t.Errorf("closing the connection releases the grant: %t, want %t", got, want)
	}
}

func TestElect_WithoutCommand_ReleasesOnDisconnect(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	startSidelock(t, s, "elect", "boss")
	s.nextStream(t)
	wantReleaseOnDisconnect(t, s, true)
}

// inNamespaces returns a wrapper that runs script as PID 1 with its own mounts. The program's command line is in "$@".
func inNamespaces(t *testing.T, script string) *exec.Cmd {
	t.Helper()
	args := []string{"--map-root-user", "--pid", "--kill-child", "--mount-proc", "bash", "-c"}
	if out, err := exec.Command("unshare", append(args, "true")...).CombinedOutput(); err != nil {
		testenv.Unavailable(t, "cannot create a PID namespace with unshare: %v %s", err, out)
	}
	return exec.Command("unshare", append(args, script, "bash")...)
}

func TestRun_AsPID1_ReleasesOnDisconnectUnlessOnLost(t *testing.T) {
	t.Parallel()
	for flag, hasHook := range map[string]bool{"--owner=web": false, "--on-lost=true": true} {
		s := newFakeSidecar(t)
		grantEverything(t, s)
		startSidelockWith(t, inNamespaces(t, `exec "$@"`), s, "run", "nightly", "--ttl=1h", flag, "--", "true").wantExit(0)
		wantReleaseOnDisconnect(t, s, !hasHook)
	}
}

func TestRun_WithoutUsableShell_RunsUnlessOnLost(t *testing.T) {
	t.Parallel()
	for flag, hasHook := range map[string]bool{"--owner=web": false, "--on-lost=true": true} {
		s := newFakeSidecar(t)
		grantEverything(t, s)
		marker := t.TempDir() + "/ran"
		p := startSidelockWith(t, inNamespaces(t, `mount --bind /dev/null /bin/sh && "$@"; exit $?`), s,
			"run", "nightly", "--ttl=1h", flag, "--", "touch", marker)
		code := p.awaitExit()
		_, err := os.Stat(marker)
		if wantRun := !hasHook; (code == 0) != wantRun || (err == nil) != wantRun {
			t.Errorf("%s: exit code %d, the command's file: %v", flag, code, err)
		}
		if hasHook {
			mustContain(t, p.log.String(), "failed to start a shell")
		}
		wantReleaseOnDisconnect(t, s, false)
	}
}
