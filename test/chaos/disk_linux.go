package chaos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// InjectDisk changes the result of system calls on all threads of the running process. what is an
// expression of strace, such as "inject=fdatasync:error=EIO". The injection ends with the test, or
// when stop is called.
func (n *Node) InjectDisk(what string) (stop func()) {
	n.t.Helper()
	testenv.Require(n.t, "strace")
	log := n.log + ".strace"
	said, err := os.Create(log)
	if err != nil {
		n.t.Fatal(err)
	}
	defer said.Close()
	cmd := exec.Command("strace", "-f", "-p", fmt.Sprint(n.current().cmd.Process.Pid), "-o", os.DevNull, "-e", what)
	cmd.Stderr = said
	cmd.SysProcAttr = attributes()
	if err := startProcess(cmd); err != nil {
		n.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		// After SIGKILL strace detaches at once. After SIGTERM it may wait for a system call that
		// it delays itself.
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	n.t.Cleanup(stop)
	Until(n.t, leaderWithin, "strace to take hold of "+n.Name, func() error {
		b, err := os.ReadFile(log)
		if err == nil && !strings.Contains(string(b), "attached") {
			err = fmt.Errorf("%q", b)
		}
		return err
	})
	return stop
}

// Exiting reports whether the process has ended, except for threads for which the kernel still waits: one
// for each file that is being synced, the log and raft.db. A running Go program has more threads. Each of
// them can be the one that hangs, even the first.
func (n *Node) Exiting() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.current().cmd.Process.Pid))
	alive := 0
	for _, t := range threads {
		if stat, err := os.ReadFile(t); err == nil && !strings.Contains(string(stat), ") Z ") {
			alive++
		}
	}
	return alive <= 2
}

// LimitFiles makes writes of the running process fail if they would make a file larger than size.
// To the process this looks like a full disk.
func (n *Node) LimitFiles(size uint64) {
	n.t.Helper()
	if err := unix.Prlimit(n.current().cmd.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: size, Max: size},
		nil); err != nil {
		n.t.Fatal(err)
	}
}

// WaitFor is Wait with a time limit of its own.
func (n *Node) WaitFor(within time.Duration) int {
	n.t.Helper()
	select {
	case <-n.current().done:
	case <-time.After(within):
		n.t.Fatalf("%s is still running after %s", n.Name, within)
	}
	return n.current().cmd.ProcessState.ExitCode()
}

// Traced runs the program to its end under strace with these rules. It returns the traced system
// calls, one a line, and the program's output. A program that a rule has killed is no error.
func Traced(t testing.TB, rules []string, args ...string) (calls []string, printed string) {
	t.Helper()
	testenv.Require(t, "strace")
	log := filepath.Join(t.TempDir(), "calls")
	options := []string{"-f", "-qq", "-o", log}
	for _, r := range rules {
		options = append(options, "-e", r)
	}
	cmd := exec.Command("strace", append(append(options, Binary()), args...)...)
	// With one processor, one thread makes nearly all calls. A count of strace for a thread is then
	// one for the program.
	cmd.Env = []string{"GOMAXPROCS=1", "PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(log)}
	cmd.SysProcAttr = attributes()
	out, err := cmd.CombinedOutput()
	if _, exited := err.(*exec.ExitError); err != nil && !exited {
		t.Fatal(err)
	}
	b, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(b)), "\n"), string(out)
}

// Program runs the program to its end and returns its output and exit code.
func Program(t testing.TB, args ...string) (printed string, code int) {
	t.Helper()
	cmd := exec.Command(Binary(), args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
	cmd.SysProcAttr = attributes()
	out, err := cmd.CombinedOutput()
	if _, exited := err.(*exec.ExitError); err != nil && !exited {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}
