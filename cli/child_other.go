//go:build !unix

package cli

import (
	"fmt"
	"os"
	"syscall"
)

// This system has no process groups, so the command's descendants cannot be terminated.

func killProcessGroup(process *os.Process) error { return process.Kill() }

func (*childProcess) initProcessTracking() {}

func (ch *childProcess) wait() exitStatus {
	_ = ch.cmd.Wait() // ProcessState has the result
	if code := ch.cmd.ProcessState.ExitCode(); code >= 0 {
		return exitStatus{code: code}
	}
	return exitStatus{code: ExitFailed}
}

func (ch *childProcess) signal(s os.Signal) { _ = ch.cmd.Process.Signal(s) }

// terminate kills the command, because this system has no SIGTERM.
func (ch *childProcess) terminate() { ch.kill() }

func (ch *childProcess) kill() { _ = ch.cmd.Process.Kill() }

func (*childProcess) allExited() bool { return true }

func (*childProcess) lacksSignalPermission() bool { return false }

func (ch *childProcess) describeRemainingProcesses() string {
	return fmt.Sprintf("process %d", ch.pgid)
}

func childSysProcAttr() *syscall.SysProcAttr { return nil }

func hookSysProcAttr() *syscall.SysProcAttr { return nil }

// notifyForwardedSignals returns no signals on this system.
func notifyForwardedSignals() (<-chan os.Signal, func()) { return nil, func() {} }

// notifySuspendSignals returns no signals on this system.
func notifySuspendSignals() (<-chan os.Signal, func()) { return nil, func() {} }

func markAsSupervisor() (unmark func()) { return func() {} }

func canSuspend() bool { return false }

func suspendOwnProcessGroup() {}

func catchSIGTTOU() {}

func ignoreSIGTTOU() {}

// jobControl is empty because this system has no job control.
type jobControl struct{}

func openJobControl(environment) jobControl { return jobControl{} }

func (*jobControl) extendEnv(env []string) []string { return env }

func (*supervisor) resumeIfTerminalAvailable(*childProcess) {}

func (*jobControl) noteNestedForeground() {}

func (*jobControl) close() {}

func (*supervisor) handleCommandStop(*childProcess, syscall.Signal) (suspend bool) { return false }

func (*supervisor) suspend(*childProcess) {}

func (*supervisor) forwardSignal(ch *childProcess, s os.Signal) { ch.signal(s) }

func (*childProcess) hasNestedSupervisor() bool { return false }
