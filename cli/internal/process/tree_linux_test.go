package process

import (
	"fmt"
	"os"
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
	ch := &Tree{PGID: 100, SendSignal: func(_ int, s syscall.Signal) error {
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
	ch := &Tree{PGID: 100, SendSignal: func(pid int, s syscall.Signal) error {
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

func TestStop_NewProcessInEveryScan_GivesUp(t *testing.T) {
	t.Parallel()
	scans := 0
	tree := &Tree{PGID: 100, SendSignal: func(int, syscall.Signal) error { return nil }}
	tree.stop(func() []int {
		scans++
		return []int{100 + min(scans, 1000)}
	})
	if scans != maxStopScans {
		t.Errorf("scanned %d times, want %d", scans, maxStopScans)
	}
}

func TestAllExited_GroupHasProcess_IsFalseUntilKill(t *testing.T) {
	ch := startScript(t, "sleep 1000 &", Cleanup{})
	<-ch.Exited
	if ch.AllExited() || ch.OnlyDaemonsRemain() {
		t.Error("the group still has a process, but counts as empty")
	}
	ch.Kill()
	testenv.Eventually(t, "the group to exit", ch.AllExited)
}

// Many programs abort their shutdown at a second SIGTERM.
func TestTerminateLeftovers_CommandRuns_SignalsOnlyTheOthers(t *testing.T) {
	ch := startScript(t, "sleep 1000; :", Cleanup{})
	testenv.Eventually(t, "the worker to start", func() bool { return len(ch.running()) == 2 })
	var terminated []int
	ch.SendSignal = func(pid int, s syscall.Signal) error {
		if s == syscall.SIGTERM {
			terminated = append(terminated, pid)
		}
		return nil
	}
	ch.TerminateLeftovers(false)
	ch.SendSignal = syscall.Kill
	if want := ch.runningPIDs()[1:]; !slices.Equal(terminated, want) {
		t.Errorf("terminated %v, want %v", terminated, want)
	}
}

// su stops itself when it sees that its child has stopped, and nobody would resume it.
func TestSuspendAndResume_ParentIsStoppedWheneverChildIs(t *testing.T) {
	ch := startScript(t, "sleep 1000; :", Cleanup{})
	testenv.Eventually(t, "the worker to start", func() bool { return len(ch.running()) == 2 })
	parent, worker := ch.PGID, ch.runningPIDs()[1]
	var order []int
	ch.SendSignal = func(pid int, s syscall.Signal) error {
		order = append(order, pid)
		return syscall.Kill(pid, s)
	}
	ch.suspend()
	stops := len(order)
	ch.resume()
	if !slices.Equal(order[:2], []int{parent, worker}) || order[stops] != worker {
		t.Errorf("stopped %v and resumed %v; the parent is %d", order[:stops], order[stops:], parent)
	}
}

func TestMembers_OmitsWhatIsNotTheCommands(t *testing.T) {
	const base = noGroup - 100 // no real process has these IDs
	procs := map[int]procInfo{}
	add := func(name string, pid, parent, session int, startTime uint64) {
		procs[base+pid] = procInfo{name: name, pid: base + pid, parentPID: parent, pgid: base + pid, sessionID: session,
			alive: true, startTime: startTime}
	}
	add("older helper", 1, os.Getpid(), 1, 9)
	add("helper of the same tick", 2, os.Getpid(), 1, 10)
	add("daemon", 4, os.Getpid(), 2, 10)
	add(shimName, 5, os.Getpid(), 1, 11)
	add("nested command", 6, base+5, 1, 11)
	add("nested hook", 7, base+5, 3, 11)
	add("child of the hook", 8, base+7, 3, 11)
	add("stranger", 9, 0, 1, 11)
	tree := Tree{PGID: noGroup, root: os.Getpid(), since: procInfo{pid: base + 3, startTime: 10}}
	var got []string
	for _, m := range tree.members(procs) {
		got = append(got, m.name)
	}
	if want := []string{"daemon", shimName, "nested command"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// While a helper in another group lingers, an unrelated process can get the ID of the command's empty group.
func TestAllExited_GroupIDIsReused_IgnoresNewGroup(t *testing.T) {
	testenv.Require(t, "bash")
	ch := startScript(t, `exec bash -c "set -m; sleep 1000 &"`, Cleanup{})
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
	if ch.LacksSignalPermission() {
		t.Error("the new group counts as the command's")
	}
	want := fmt.Sprintf("(pid %d)", ch.runningPIDs()[0])
	if got := ch.DescribeRemainingProcesses(); strings.Count(got, "(pid") != 1 || !strings.HasSuffix(got, want) {
		t.Errorf("the remaining processes are %q, want only %s", got, want)
	}
	ch.Terminate()
	ch.Kill()
	testenv.Eventually(t, "the helper to exit", ch.AllExited)
}

// It must not run in parallel, because it changes a package variable.
func TestLacksSignalPermission_GroupDenied_DependsOnSystem(t *testing.T) {
	defer func(previous bool) { zombieGroupsDenySignals = previous }(zombieGroupsDenySignals)
	for _, c := range []struct {
		macOS  bool
		denied int
		want   bool
	}{{false, -100, true}, {true, -100, false}, {true, 100, true}} {
		zombieGroupsDenySignals = c.macOS
		tree := &Tree{PGID: 100, SendSignal: func(pid int, _ syscall.Signal) error {
			if pid == c.denied {
				return syscall.EPERM
			}
			return nil
		}}
		tree.ResumeGroup()
		if got := tree.LacksSignalPermission(); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
