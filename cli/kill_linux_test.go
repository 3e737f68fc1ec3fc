package cli

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// Each process of the chain exits before a scan of /proc gets to it.
func TestRun_SelfRespawningProcess_IsKilled(t *testing.T) {
	t.Parallel()
	for name, wrapper := range map[string]string{"same group": "", "own group": "timeout 1000"} {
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
		mustContain(t, p.log.String(), "failed to start a shell")
		wantReleaseOnDisconnect(t, s, false)
	}
}
