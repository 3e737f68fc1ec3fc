//go:build !unix

package cli

import (
	"fmt"
	"os"
	"syscall"
)

// This system has no process groups, so the command's descendants cannot be terminated.

func killGroup(leader *os.Process) error { return leader.Kill() }

func (*childProcess) prepare() {}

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

func (*childProcess) permissionDenied() bool { return false }

func (ch *childProcess) describeRemaining() string { return fmt.Sprintf("process %d", ch.pgid) }

func childAttributes() *syscall.SysProcAttr { return nil }

// forwardedSignals returns no signals on this system.
func forwardedSignals() (<-chan os.Signal, func()) { return nil, func() {} }

// suspendSignals returns no signals on this system.
func suspendSignals() (<-chan os.Signal, func()) { return nil, func() {} }

func suspendOwnGroup() {}

func catchSIGTTOU() {}

func ignoreSIGTTOU() {}

// jobControl is empty because this system has no job control.
type jobControl struct{}

func openJobControl() jobControl { return jobControl{} }

func (*jobControl) close() {}

func (*supervisor) forwardSignal(ch *childProcess, s os.Signal) { ch.signal(s) }

func (*supervisor) handleChildStop(*childProcess, syscall.Signal) {}
