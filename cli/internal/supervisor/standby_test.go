//go:build unix

package supervisor

import (
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// The hook sends SIGTERM to a process, so the signal that it dies of shows whether the standby has killed it before.
func TestStandby_SupervisorDies_KillsOnlyCurrentGroupBeforeHook(t *testing.T) {
	for groupExited, want := range map[bool]syscall.Signal{false: syscall.SIGKILL, true: syscall.SIGTERM} {
		work := exec.Command("sleep", "1000")
		work.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := work.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = work.Process.Kill() })
		s, err := startStandby(Hook{Command: fmt.Sprint("kill ", work.Process.Pid), TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		s.GroupCreated(work.Process.Pid)
		if groupExited {
			s.GroupExited() // work now stands for another group with the same ID
		}
		s.input.(io.Closer).Close()
		_ = s.cmd.Wait()
		_ = work.Wait()
		if got := work.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != want {
			t.Errorf("group exited: %t; the process was %v, want %v", groupExited, got, want)
		}
	}
}
