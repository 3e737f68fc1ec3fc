package process

import (
	"encoding/gob"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func shell(script string) Command { return Command{"/bin/sh", []string{"sh", "-c", script}} }

// reapDuringTest returns a Lifecycle that reaps all children of the test's process until the test ends.
func reapDuringTest(t *testing.T) *Lifecycle {
	l, childChanged := new(Lifecycle), make(chan os.Signal, 1)
	signal.Notify(childChanged, syscall.SIGCHLD)
	var wg sync.WaitGroup
	wg.Go(func() { l.children.run(childChanged) })
	t.Cleanup(func() {
		signal.Stop(childChanged)
		close(childChanged)
		wg.Wait()
	})
	return l
}

func startScript(t *testing.T, script string, cleanup Cleanup) *Child {
	t.Helper()
	ch, err := reapDuringTest(t).Start(shell(script), nil, Stdio{}, cleanup)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ch.Kill()
		ch.Close()
	})
	return ch
}

func TestStart_ReportsExitCode(t *testing.T) {
	ch := startScript(t, "exit 7", Cleanup{})
	if status := <-ch.Exited; status.Code != 7 || !ch.AllExited() {
		t.Errorf("the command %s, want code 7; all exited: %t", status.Describe(), ch.AllExited())
	}
}

func TestStart_ArgumentIsNotUTF8_ReachesCommandUnchanged(t *testing.T) {
	if status := <-startScript(t, "[ \xff = $(printf '\\377') ]", Cleanup{}).Exited; status.Code != 0 {
		t.Errorf("the comparison %s", status.Describe())
	}
}

func TestStart_ExecFails_ReturnsErrno(t *testing.T) {
	_, err := reapDuringTest(t).Start(Command{t.TempDir() + "/missing", []string{"missing"}}, nil, Stdio{}, Cleanup{})
	if !errors.Is(err, syscall.ENOENT) {
		t.Errorf("got %v, want ENOENT", err)
	}
}

// orderShim starts a shim without a Child, so that the test can close its socket as a dying supervisor does.
// The shim is stopped.
func orderShim(t *testing.T, order shimOrder) (*os.Process, *os.File) {
	t.Helper()
	shim, socket, err := startShim(nil, Stdio{})
	if err != nil {
		t.Fatal(err)
	}
	if err := shim.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := gob.NewEncoder(socket).Encode(order); err != nil {
		t.Fatal(err)
	}
	return shim, socket
}

func TestShim_SupervisorDiesFirst_DoesNotRunCommand(t *testing.T) {
	marker := t.TempDir() + "/ran"
	shim, socket := orderShim(t, shimOrder{Command: shell("touch " + marker)})
	socket.Close()
	_ = shim.Signal(syscall.SIGCONT)
	_, _ = shim.Wait()
	if _, err := os.Stat(marker); err == nil {
		t.Error("the command ran")
	}
}

func TestShim_SupervisorDies_KillsDaemonBeforeCleanup(t *testing.T) {
	testenv.Require(t, "flock", "setsid")
	dir := t.TempDir()
	shim, socket := orderShim(t, shimOrder{
		Command: shell("cd " + dir + "; setsid --fork flock work sh -c 'touch started; exec sleep 1000'; exec sleep 1000"),
		Cleanup: Cleanup{Command: shell("cd " + dir + "; flock -n work touch cleaned"), Timeout: time.Hour},
	})
	_ = shim.Signal(syscall.SIGCONT)
	testenv.Eventually(t, "the daemon to start", func() bool {
		_, err := os.Stat(dir + "/started")
		return err == nil
	})
	socket.Close()
	_, _ = shim.Wait()
	if _, err := os.Stat(dir + "/cleaned"); err != nil {
		t.Errorf("the cleanup did not run after the daemon's death: %v", err)
	}
}

func TestShim_CleanupHangs_IsKilled(t *testing.T) {
	shim, socket := orderShim(t, shimOrder{
		Command: shell("exec sleep 100000"),
		Cleanup: Cleanup{Command: shell("sleep 100000; :"), Timeout: time.Millisecond},
	})
	_ = shim.Signal(syscall.SIGCONT)
	if err := new(Child).awaitStart(Command{}, gob.NewDecoder(socket)); err != nil {
		t.Fatal(err)
	}
	socket.Close()
	if state, err := shim.Wait(); err != nil || !state.Exited() {
		t.Errorf("got %v, %v", state, err)
	}
}

func TestStart_WithoutProc_RunsCommandUnlessExecutableIsGone(t *testing.T) {
	withoutProc := func(script string) (string, error) {
		out, err := exec.Command("unshare", "--map-root-user", "--mount", "bash", "-c", "mount -t tmpfs none /proc && "+script,
			"bash", os.Args[0], "-test.v", "-test.run=^TestStart_ReportsExitCode$").CombinedOutput()
		return string(out), err
	}
	if out, err := withoutProc("true"); err != nil {
		testenv.Unavailable(t, "cannot hide /proc with unshare: %v %s", err, out)
	}
	for script, want := range map[string]string{
		`exec "$@"`:             "--- PASS",
		`exec -a /deleted "$@"`: "failed to execute itself",
	} {
		if out, _ := withoutProc(script); !strings.Contains(out, want) {
			t.Errorf("%s: want %q in:\n%s", script, want, out)
		}
	}
}
