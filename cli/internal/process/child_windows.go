package process

import (
	"os"
	"os/exec"
	"syscall"
)

// Windows has no process groups or job control. A job object tracks the command's descendants; see job_windows.go.

func KillGroup(leader *os.Process) error { return leader.Kill() }

// Child is a running command.
type Child struct {
	cmd *exec.Cmd
	// Exited receives one value when the command itself exits. Its descendants may still be running.
	Exited  chan ExitStatus
	Stopped chan syscall.Signal // never signaled
}

func (*Lifecycle) startProcess(c Command, env []string, stdio Stdio, _ Cleanup) (*Child, error) {
	ch := &Child{cmd: newCmd(c, env, stdio), Exited: make(chan ExitStatus, 1)}
	if err := launch(ch.cmd); err != nil {
		return nil, err
	}
	go func() { ch.Exited <- ch.wait() }()
	return ch, nil
}

func (*Child) Close() {}

func (*Child) CurrentStop() uint64 { return 0 }

func (ch *Child) wait() ExitStatus {
	_ = ch.cmd.Wait() // ProcessState has the result
	if code := ch.cmd.ProcessState.ExitCode(); code >= 0 {
		return ExitStatus{Code: code}
	}
	return ExitStatus{Code: exitUnknown}
}

// Signal does nothing. The console sends Ctrl-C to all of its processes, and no other signal can be sent.
func (*Child) Signal(os.Signal) {}

// Terminate kills all processes, because this system has no SIGTERM.
func (ch *Child) Terminate() { ch.Kill() }

func (ch *Child) TerminateCommand() { ch.Kill() }

func (*Child) TerminateLeftovers(bool) {}

func (*Child) TerminateBackgroundJobs() {}

func (*Child) LacksSignalPermission() bool { return false }

func (*Child) DescribeRemainingProcesses() string { return "the command's descendants" }

func NewGroupAttr() *syscall.SysProcAttr { return nil }

func NewSessionAttr() *syscall.SysProcAttr { return nil }

// catchSupervisorSignals does nothing, because this system has no further signals.
func catchSupervisorSignals(_, _ chan<- os.Signal) {}

func hasControllingTerminal() bool { return false }

// reaper is empty because this system has no zombies.
type reaper struct{}

func (*reaper) start() {}

func MarkAsSupervisor() (unmark func()) { return func() {} }

func CanSuspend() bool { return false }

func suspendOwnGroup() {}

// JobControl is empty because this system has no job control.
type JobControl struct{}

func OpenJobControl(map[string]string) JobControl { return JobControl{} }

func (*JobControl) ExtendEnv(env []string) []string { return env }

func (*JobControl) ResumeIfTerminalAvailable() {}

func (*JobControl) NoteNestedForeground() {}

func (*JobControl) Close() {}

func (*JobControl) HandleCommandStop(syscall.Signal) (suspend bool) { return false }

func (*JobControl) Suspend(*Lifecycle, func() bool) {}

func (*JobControl) ChildNeedsTerminal() bool { return false }

func (*Child) ResumeGroup() {}

func (*JobControl) Attach(*Child) {}

func (*Child) HasNestedSupervisor() bool { return false }

func (*Child) HasOtherSession() bool { return false }

func (*JobControl) LooksInterrupted(ExitStatus) bool { return false }

// OnlyDaemonsRemain is the same as AllExited, because no process can leave the job.
func (ch *Child) OnlyDaemonsRemain() bool { return ch.AllExited() }

func (*JobControl) ReclaimTerminal() {}

func (*JobControl) InterruptedGroups(ExitStatus) []int { return nil }

// RaiseInterrupt does nothing, because a process cannot die of a signal on this system.
func RaiseInterrupt([]int) {}
