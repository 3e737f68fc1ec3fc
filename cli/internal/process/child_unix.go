//go:build unix

package process

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// noGroup replaces [Child.PGID] once the group is empty. No process can have this ID, so a signal to it fails with ESRCH.
// Zero would not do, because kill(2) takes that to mean the caller's own group.
const noGroup = math.MaxInt32

// KillGroup kills the process group led by leader.
func KillGroup(leader *os.Process) error { return syscall.Kill(-leader.Pid, syscall.SIGKILL) }

// initProcessTracking sets up what is needed to signal the command and to track its descendants. It is called before the
// command starts.
func (ch *Child) initProcessTracking() {
	ch.SendSignal = syscall.Kill
	adoptOrphans()
	ch.preexisting = listPreexisting()
}

// NewSessionAttr returns the attributes that start the standby or the --on-lost hook in its own session. That keeps them
// from being terminated along with the command's processes, by this supervisor or an enclosing one.
func NewSessionAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// wait waits for the command to exit and returns its status. Each time a signal suspends the command in the
// meantime, wait sends that signal on [Child.Stopped]. It calls wait4 directly because os/exec cannot
// report suspensions.
func (ch *Child) wait() ExitStatus {
	for stops := uint64(0); ; {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(waitPIDArgument(ch), &status, syscall.WUNTRACED|unix.WCONTINUED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil: // reaped elsewhere, so the status is unknown
			return ExitStatus{Code: exitUnknown}
		case pid != ch.PGID: // an adopted orphan
		case isContinued(status):
			ch.currentStop.Store(0)
		case status.Stopped(), status.Continued(): // the BSDs report SIGSTOP as Continued; see isContinued
			stops++
			ch.currentStop.Store(stops)
			ch.reportStop(status.StopSignal())
		case status.Signaled():
			return ExitStatus{
				Code:   exitSignalBase + int(status.Signal()),
				Signal: unix.SignalName(status.Signal()),
			}
		case status.Exited():
			return ExitStatus{Code: status.ExitStatus()}
		}
	}
}

func (ch *Child) reportStop(s syscall.Signal) {
	select {
	case ch.Stopped <- s:
	default: // already reported
	}
}

// isContinued reports whether status indicates that a stopped process was resumed. [syscall.WaitStatus.Continued] is
// right only on Linux. On macOS and the BSDs, it is true for a process that SIGSTOP has stopped, and a resumed process
// appears to have been stopped or terminated by SIGCONT.
func isContinued(status syscall.WaitStatus) bool {
	const continued = 0xffff // on Linux and OpenBSD
	return status == continued || status.StopSignal() == syscall.SIGCONT || status.Signal() == syscall.SIGCONT
}

// Signal forwards s. SIGINT and SIGQUIT go to the whole process group, as they would from a terminal. Other signals
// go only to the command.
func (ch *Child) Signal(s os.Signal) {
	if s == syscall.SIGINT || s == syscall.SIGQUIT {
		ch.signalGroup(s.(syscall.Signal))
		return
	}
	ch.recordSignalError(ch.cmd.Process.Signal(s))
}

func (ch *Child) signalGroup(s syscall.Signal) {
	ch.recordSignalError(ch.SendSignal(-ch.PGID, s))
}

// ResumeGroup sends SIGCONT to the command's process group.
func (ch *Child) ResumeGroup() { ch.signalGroup(syscall.SIGCONT) }

// signalAll signals the process group and every process that has escaped from it.
func (ch *Child) signalAll(s syscall.Signal) {
	ch.signalGroup(s)
	for _, pid := range ch.pidsOutsideGroup() {
		ch.recordSignalError(ch.SendSignal(pid, s))
	}
}

// stop sends SIGSTOP to the process group and to the processes that listEscaped returns. Those may fork before the signal
// arrives, so stop repeats until two scans in a row find nothing new to stop.
func (ch *Child) stop(listEscaped func() []int) {
	ch.signalGroup(syscall.SIGSTOP)
	stopped := map[int]bool{}
	for emptyScans := 0; emptyScans < 2; {
		emptyScans++
		for _, pid := range listEscaped() {
			if stopped[pid] {
				continue
			}
			err := ch.SendSignal(pid, syscall.SIGSTOP)
			ch.recordSignalError(err)
			if err == nil {
				stopped[pid] = true
				emptyScans = 0
			}
		}
	}
}

// recordSignalError records whether sending a signal failed with EPERM. Other errors, such as for a process that has
// already exited, are ignored.
func (ch *Child) recordSignalError(err error) {
	ch.signalDenied = ch.signalDenied || errors.Is(err, syscall.EPERM)
}

// LacksSignalPermission reports whether this process is not permitted to signal the command or one of its descendants.
func (ch *Child) LacksSignalPermission() bool {
	ch.recordSignalError(ch.SendSignal(ch.PGID, 0))
	return ch.signalDenied
}

// TerminateCommand sends SIGTERM to the command alone, and resumes its process group so that it can handle the signal.
func (ch *Child) TerminateCommand() {
	ch.Signal(syscall.SIGTERM)
	ch.ResumeGroup()
}

// TerminateLeftovers sends SIGTERM and SIGCONT to the processes that have left the command's process group, and if
// includeGroup is true, to those that have not. It skips the processes of a nested supervisor, which passes its own
// signal on to them.
func (ch *Child) TerminateLeftovers(includeGroup bool) {
	// Decide first, because a process that handles the signal may start others to clean up.
	targets := slices.DeleteFunc(ch.pidsOutsideGroup(), isUnderNestedSupervisor)
	if includeGroup {
		targets = append(targets, -ch.PGID)
	}
	for _, target := range targets {
		ch.recordSignalError(ch.SendSignal(target, syscall.SIGTERM))
		ch.recordSignalError(ch.SendSignal(target, syscall.SIGCONT))
	}
}

// Terminate sends SIGTERM to all of the command's processes, followed by SIGCONT so that stopped ones can handle it. It
// leaves it to a nested supervisor to resume its own command, whose lock may have been lost.
func (ch *Child) Terminate() {
	ch.signalAll(syscall.SIGTERM)
	ch.signalGroup(syscall.SIGCONT)
	for _, pid := range ch.pidsOutsideGroup() {
		if !isUnderNestedSupervisor(pid) {
			ch.recordSignalError(ch.SendSignal(pid, syscall.SIGCONT))
		}
	}
}

// Kill sends SIGKILL to all processes of the command. It stops them first, because one may be a client whose death
// releases the lock under which others work.
func (ch *Child) Kill() {
	ch.stop(ch.pidsOutsideGroup)
	ch.signalAll(syscall.SIGKILL)
}

// AllExited reports whether the command and all of its descendants have exited. Descendants that have started
// their own session (setsid) are ignored. It must be called only after receiving from ch.Exited.
//
// A scan can miss a chain of short-lived processes, but a signal to their group cannot. AllExited therefore kills the
// groups that appear to have only zombies.
func (ch *Child) AllExited() bool {
	if !errors.Is(ch.SendSignal(-ch.PGID, 0), syscall.ESRCH) && !ch.finishGroup(ch.PGID) {
		return false
	}
	if ch.PGID != noGroup {
		ch.PGID = noGroup // an unrelated process may get the old ID while escaped processes are still running
		ch.observer.GroupExited()
	}
	return ch.escapedProcessesExited()
}

// GroupIsAlive reaps the zombies of the command's process group, and reports whether the group has a live member. Unlike
// AllExited, it kills nothing. If an adopted member has stopped to wait for the terminal, it sends that signal on
// [Child.Stopped]. It must be called only after receiving from ch.Exited.
func (ch *Child) GroupIsAlive() bool {
	if ch.stoppedForScan {
		ch.ResumeGroup() // if both signals below arrive during one fork, the new process gets only SIGSTOP
	}
	for {
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(-ch.PGID, &status, syscall.WNOHANG|syscall.WUNTRACED, nil); pid <= 0 {
			break
		}
		if s := status.StopSignal(); s == syscall.SIGTTIN || s == syscall.SIGTTOU {
			ch.reportStop(s)
		}
	}
	if errors.Is(ch.SendSignal(-ch.PGID, 0), syscall.ESRCH) {
		return false
	}
	if !GroupHasOnlyZombies(ch.PGID) {
		return true
	}
	// Either a detached process has not reaped its child, or the scan has missed a chain of short-lived processes.
	// Such a chain cannot hide while it is stopped.
	ch.stoppedForScan = true
	ch.signalGroup(syscall.SIGSTOP)
	defer ch.ResumeGroup()
	return !GroupHasOnlyZombies(ch.PGID)
}

// finishGroup kills a process group if it appears to have only zombies, and reports whether nothing runs in it anymore.
func (ch *Child) finishGroup(pgid int) bool {
	if !GroupHasOnlyZombies(pgid) {
		return false
	}
	_ = ch.SendSignal(-pgid, syscall.SIGKILL) // the zombies may be gone, or belong to another user
	return GroupHasOnlyZombies(pgid)
}

// DescribeRemainingProcesses names the first few of the command's remaining processes, or else their group. The result may
// contain unprintable characters.
func (ch *Child) DescribeRemainingProcesses() string {
	const maxNames = 5
	switch names := ch.remainingProcessNames(); {
	case len(names) > maxNames:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	case len(names) > 0:
		return strings.Join(names, ", ")
	case ch.PGID == noGroup:
		return "short-lived processes"
	}
	return fmt.Sprintf("process group %d", ch.PGID)
}
