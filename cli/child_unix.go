//go:build unix

package cli

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// killGroup kills the process group led by leader.
func killGroup(leader *os.Process) error { return syscall.Kill(-leader.Pid, syscall.SIGKILL) }

func (ch *childProcess) prepare() {
	ch.sendSignal = syscall.Kill
	adoptOrphans()
}

// wait waits for the command to exit and returns its status. Unlike os/exec, it also reports each time the command is
// stopped.
func (ch *childProcess) wait() exitStatus {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(waitTarget(ch), &status, syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil: // reaped elsewhere, so the status is unknown
			return exitStatus{code: ExitFailed}
		case pid != ch.pgid: // an adopted orphan
		case status.Stopped():
			select {
			case ch.stopped <- status.StopSignal():
			default: // already reported
			}
		case status.Signaled():
			return exitStatus{code: ExitSignal + int(status.Signal()), signal: unix.SignalName(status.Signal())}
		case status.Exited():
			return exitStatus{code: status.ExitStatus()}
		}
	}
}

// signal forwards s. SIGINT and SIGQUIT go to the whole process group, as they would from a terminal. Other signals
// go only to the command.
func (ch *childProcess) signal(s os.Signal) {
	if s == syscall.SIGINT || s == syscall.SIGQUIT {
		ch.signalGroup(s.(syscall.Signal))
		return
	}
	ch.recordSignalError(ch.cmd.Process.Signal(s))
}

func (ch *childProcess) signalGroup(s syscall.Signal) {
	ch.recordSignalError(ch.sendSignal(-ch.pgid, s))
}

// signalAll signals the process group and every process that has escaped from it.
func (ch *childProcess) signalAll(s syscall.Signal) {
	ch.signalGroup(s)
	for _, pid := range ch.escapedPIDs() {
		ch.recordSignalError(ch.sendSignal(pid, s))
	}
}

// recordSignalError records whether sending a signal failed with EPERM. Other errors, such as for a process that has
// already exited, are ignored.
func (ch *childProcess) recordSignalError(err error) {
	ch.signalDenied = ch.signalDenied || errors.Is(err, syscall.EPERM)
}

// permissionDenied reports whether this process is not permitted to signal the command or one of its descendants.
func (ch *childProcess) permissionDenied() bool {
	ch.recordSignalError(ch.sendSignal(ch.pgid, 0))
	return ch.signalDenied
}

// terminate sends SIGTERM to all of the command's processes, followed by SIGCONT so that stopped ones can handle it.
func (ch *childProcess) terminate() {
	ch.signalAll(syscall.SIGTERM)
	ch.signalAll(syscall.SIGCONT)
}

// kill sends SIGKILL to all processes of the command.
func (ch *childProcess) kill() { ch.signalAll(syscall.SIGKILL) }

// allExited reports whether all of the command's processes have exited, ignoring those in their own session. It must
// be called only after receiving from ch.exited.
func (ch *childProcess) allExited() bool {
	return (errors.Is(ch.sendSignal(-ch.pgid, 0), syscall.ESRCH) || onlyZombies(ch.pgid)) && ch.noneEscaped()
}

// describeRemaining lists the command's remaining processes.
func (ch *childProcess) describeRemaining() string {
	if escaped := ch.escapedPIDs(); len(escaped) > 0 {
		return fmt.Sprintf("process group %d and processes %v", ch.pgid, escaped)
	}
	return fmt.Sprintf("process group %d", ch.pgid)
}
