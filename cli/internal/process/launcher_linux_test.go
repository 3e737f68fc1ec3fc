package process

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

type onGroupCreated func(pgid int)

func (f onGroupCreated) GroupCreated(pgid int) { f(pgid) }
func (onGroupCreated) GroupExited()            {}

func TestStart_ReportsGroupBeforeExec(t *testing.T) {
	path := t.TempDir() + "/sh"
	createCommand := onGroupCreated(func(int) { _ = os.Symlink("/bin/sh", path) })
	ch, err := Start(Command{path, []string{"sh", "-c", "exit 7"}}, nil, Stdio{}, createCommand)
	if err != nil {
		t.Fatalf("the exec came before the report: %v", err)
	}
	if status := <-ch.Exited; status.Code != 7 {
		t.Errorf("the command %s, want code 7", status.Describe())
	}
}

func TestStart_ExecFails_ReportsGroupExit(t *testing.T) {
	var log groupLog
	_, err := Start(Command{t.TempDir() + "/missing", []string{"missing"}}, nil, Stdio{}, &log)
	if want := (groupLog{"created", "exited"}); !errors.Is(err, syscall.ENOENT) || !slices.Equal(log, want) {
		t.Errorf("got %v and %v, want ENOENT and %v", err, log, want)
	}
}

func TestLauncher_SupervisorDies_DoesNotRunCommand(t *testing.T) {
	cmd := exec.Command("/bin/sh", "-c", "exit 7")
	socket, err := startLauncher(cmd)
	if err != nil {
		t.Fatal(err)
	}
	socket.Close()
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exitUnknown {
		t.Errorf("got %v, want exit code %d", err, exitUnknown)
	}
}

func TestStart_LauncherStopped_StillStartsCommand(t *testing.T) {
	stop := onGroupCreated(func(pgid int) { _ = syscall.Kill(pgid, syscall.SIGSTOP) })
	ch, err := Start(Command{"/bin/sh", []string{"sh", "-c", "exit 7"}}, nil, Stdio{}, stop)
	if err != nil {
		t.Fatal(err)
	}
	if status := <-ch.Exited; status.Code != 7 {
		t.Errorf("the command %s, want code 7", status.Describe())
	}
}

func TestLauncher_NoSocketToParent_DoesNotRunCommand(t *testing.T) {
	cmd := exec.Command("/proc/self/exe", "0", "/bin/sh", "sh", "-c", "exit 7")
	cmd.Args[0], cmd.Stdin = launcherName, strings.NewReader("x")
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != exitUnknown {
		t.Errorf("got %v, want exit code %d", err, exitUnknown)
	}
}

func TestStart_WithoutProc_NeverRunsCommandBeforeReport(t *testing.T) {
	withoutProc := func(script string) (string, error) {
		out, err := exec.Command("unshare", "--map-root-user", "--mount", "bash", "-c", "mount -t tmpfs none /proc && "+script,
			"bash", os.Args[0], "-test.v", "-test.run=^TestStart_ReportsGroupBeforeExec$").CombinedOutput()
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
