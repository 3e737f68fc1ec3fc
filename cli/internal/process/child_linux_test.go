package process

import (
	"fmt"
	"math"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// If the command is a client whose death releases a lock, its child processes must have stopped by then.
func TestKill_StopsProcessesBeforeKillingAny(t *testing.T) {
	t.Parallel()
	var sent []syscall.Signal
	ch := &Child{PGID: 100, SendSignal: func(_ int, s syscall.Signal) error {
		sent = append(sent, s)
		return syscall.ESRCH
	}}
	ch.Kill()
	if got, want := slices.Compact(sent), []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL}; !slices.Equal(got, want) {
		t.Errorf("sent %v, want %v", got, want)
	}
}

// A process can fork between the scan that finds it and the signal that stops it.
func TestStop_ProcessAppearsAfterScan_IsStopped(t *testing.T) {
	t.Parallel()
	pids := []int{101}
	stopped := map[int]bool{}
	ch := &Child{PGID: 100, SendSignal: func(pid int, s syscall.Signal) error {
		stopped[pid] = s == syscall.SIGSTOP
		if pid == 101 || pid == 102 {
			pids = append(pids, pid+1)
		}
		return nil
	}}
	ch.stop(func() []int { return pids })
	if !stopped[-100] || !stopped[103] {
		t.Errorf("stopped %v, want group 100 and processes 101 to 103", stopped)
	}
}

// A process that is forked while its group is stopped and resumed can remain stopped.
func TestGroupIsAlive_AfterStoppingGroup_ResumesItAgain(t *testing.T) {
	t.Parallel()
	var sent []syscall.Signal
	ch := &Child{PGID: math.MaxInt32, SendSignal: func(_ int, s syscall.Signal) error {
		sent = append(sent, s)
		return nil
	}}
	ch.GroupIsAlive()
	sent = nil
	ch.GroupIsAlive()
	if sent[0] != syscall.SIGCONT {
		t.Errorf("sent %v, want SIGCONT first", sent)
	}
}

type groupLog []string

func (l *groupLog) GroupCreated(int) { *l = append(*l, "created") }
func (l *groupLog) GroupExited()     { *l = append(*l, "exited") }

func TestAllExited_ReportsGroupOnceItIsEmpty(t *testing.T) {
	var log groupLog
	ch, err := Start(Command{"/bin/sh", []string{"sh", "-c", "sleep 1000 &"}}, nil, Stdio{}, &log)
	if err != nil {
		t.Fatal(err)
	}
	<-ch.Exited
	if ch.AllExited() || !slices.Equal(log, groupLog{"created"}) {
		t.Errorf("the group still has a process, but counts as empty: %v", log)
	}
	ch.Kill()
	testenv.Eventually(t, "the group to exit", ch.AllExited)
	ch.AllExited()
	if want := (groupLog{"created", "exited"}); !slices.Equal(log, want) {
		t.Errorf("reported %v, want %v", log, want)
	}
}

// While a helper in another group lingers, an unrelated process can get the ID of the command's empty group.
func TestAllExited_GroupIDIsReused_IgnoresNewGroup(t *testing.T) {
	testenv.Require(t, "bash")
	bash, _ := exec.LookPath("bash")
	ch, err := Start(Command{bash, []string{"bash", "-c", "set -m; sleep 1000 &"}}, nil, Stdio{}, new(groupLog))
	if err != nil {
		t.Fatal(err)
	}
	<-ch.Exited
	reused := ch.PGID
	if ch.AllExited() {
		t.Fatal("the helper is still running, but counts as exited")
	}
	ch.SendSignal = func(pid int, s syscall.Signal) error {
		if pid == reused || pid == -reused {
			t.Errorf("sent signal %d to %d, which is no longer the command's", s, pid)
			return syscall.EPERM
		}
		return syscall.Kill(pid, s)
	}
	if ch.GroupIsAlive() || ch.LacksSignalPermission() {
		t.Error("the new group counts as the command's")
	}
	want := fmt.Sprintf("(pid %d)", ch.pidsOutsideGroup()[0])
	if got := ch.DescribeRemainingProcesses(); strings.Count(got, "(pid") != 1 || !strings.HasSuffix(got, want) {
		t.Errorf("the remaining processes are %q, want only %s", got, want)
	}
	ch.Terminate()
	ch.Kill()
	testenv.Eventually(t, "the helper to exit", ch.AllExited)
}
