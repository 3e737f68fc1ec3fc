//go:build unix

package process

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// shimExitTimeout bounds the wait for a dismissed shim, which a debugger may have stopped.
const shimExitTimeout = time.Second

// Child is a running command, which leads its own process group and is the child of a shim. Its methods must be called
// from only one goroutine.
type Child struct {
	Tree
	// Exited receives one value when the command itself exits. Its descendants may still be running.
	Exited  chan ExitStatus
	Stopped chan syscall.Signal // signaled each time job control stops the command

	command *os.Process // nil if the shim died while it started the command
	// currentStop is 0 while the command runs. While the command is stopped, currentStop is the number of stops so far,
	// which distinguishes one stop from the next.
	currentStop atomic.Uint64
	remains     atomic.Int32

	requests      *gob.Encoder
	killRequested bool
	dismissed     atomic.Bool
	shimExited    chan struct{}
}

// KillGroup kills the process group led by leader.
func KillGroup(leader *os.Process) error { return syscall.Kill(-leader.Pid, syscall.SIGKILL) }

// NewSessionAttr returns the attributes that start the --on-lost hook in its own session. That keeps it from being
// terminated along with the command's processes by an enclosing supervisor.
func NewSessionAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// startProcess starts a shim, and has it start c.
func (l *Lifecycle) startProcess(c Command, env []string, stdio Stdio, cleanup Cleanup) (*Child, error) {
	adoptOrphans() // in case the shim dies
	shimExited := make(chan struct{})
	shim, socket, err := l.children.startShim(env, stdio, shimExited)
	if err != nil {
		return nil, selfExecError(err)
	}
	ch := &Child{
		Tree:       Tree{PGID: noGroup, SendSignal: syscall.Kill, root: shim.pid},
		Exited:     make(chan ExitStatus, 1),
		Stopped:    make(chan syscall.Signal, 1),
		requests:   gob.NewEncoder(socket),
		shimExited: shimExited,
	}
	_ = ch.requests.Encode(shimOrder{c, cleanup}) // if this fails, so does the next step
	reports := gob.NewDecoder(socket)
	if err := ch.awaitStart(c, reports); err != nil {
		socket.Close()
		ch.awaitShimExit()
		return nil, err
	}
	orphans := Tree{PGID: ch.PGID, SendSignal: syscall.Kill, root: os.Getpid(), since: shim}
	go func() {
		defer socket.Close()
		ch.follow(reports, &l.children, orphans)
	}()
	return ch, nil
}

// selfExecError does not wrap err, because callers would blame the command.
func selfExecError(err error) error {
	return fmt.Errorf("sidelock failed to execute itself: %s; check that its file is in place and executable", err.Error())
}

// startShim returns the new process and the socket that leads to it.
func startShim(env []string, stdio Stdio) (*os.Process, *os.File, error) {
	self, err := executable()
	if err != nil {
		return nil, nil, err
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	defer unix.Close(fds[1])
	// The shim inherits the other end. ExtraFiles would overwrite descriptor 3, which the command may need.
	syscall.CloseOnExec(fds[0])
	args := []string{shimName}
	if runtime.GOOS == "linux" { // QEMU's user mode may replace argv[0]
		args = append(args, shimName)
	}
	cmd := newCmd(Command{self, append(args, strconv.Itoa(fds[1]))}, env, stdio)
	cmd.SysProcAttr = shimAttr()
	defer catchSIGTTOU()()
	if err := cmd.Start(); err != nil {
		_ = unix.Close(fds[0])
		return nil, nil, err
	}
	return cmd.Process, os.NewFile(uintptr(fds[0]), "shim"), nil
}

// awaitStart returns an error if it is certain that the command has not run.
func (ch *Child) awaitStart(c Command, reports *gob.Decoder) error {
	var ready, start report
	if reports.Decode(&ready) != nil {
		return selfExecError(errors.New("the new process exited early"))
	}
	_ = reports.Decode(&start) // if the shim has died, follow notices it too
	switch start.Kind {
	case reportStartFailed:
		return &os.PathError{Op: "fork/exec", Path: c.Path, Err: start.Errno}
	case reportStarted:
		ch.PGID = start.PID
		ch.command, _ = os.FindProcess(start.PID) // never fails on Unix
	}
	return nil
}

// follow passes the shim's reports on. If the shim dies, this process adopts its descendants, and kills them,
// because nothing would stop them after its own death.
func (ch *Child) follow(reports *gob.Decoder, children *reaper, orphans Tree) {
	exited := false
	for stops := uint64(0); ; {
		var r report
		if reports.Decode(&r) != nil {
			break
		}
		ch.remains.Store(int32(r.Remains))
		switch r.Kind {
		case reportContinued:
			ch.currentStop.Store(0)
		case reportStopped:
			stops++
			ch.currentStop.Store(stops)
			ch.reportStop(r.Signal)
		case reportNeedsTerminal:
			ch.reportStop(r.Signal)
		case reportExited:
			exited = true
			ch.Exited <- r.Status
		}
	}
	<-ch.shimExited
	if ch.dismissed.Load() || remains(ch.remains.Load()) == remainsNothing {
		return
	}
	orphans.Kill()
	if !exited {
		ch.Exited <- killedBy(syscall.SIGKILL)
	}
	for !ch.dismissed.Load() {
		time.Sleep(killInterval)
		if children.survey(&orphans) == remainsNothing {
			ch.remains.Store(int32(remainsNothing))
			return
		}
		orphans.Kill()
	}
}

func (ch *Child) reportStop(s syscall.Signal) {
	select {
	case ch.Stopped <- s:
	default: // already reported
	}
}

// CurrentStop returns 0 while the command runs, and otherwise a number that identifies the stop.
func (ch *Child) CurrentStop() uint64 { return ch.currentStop.Load() }

// Signal forwards s. SIGINT and SIGQUIT go to the whole process group, as they would from a terminal. Other signals
// go only to the command.
func (ch *Child) Signal(s os.Signal) {
	if s == syscall.SIGINT || s == syscall.SIGQUIT {
		ch.signalGroup(s.(syscall.Signal))
	} else if ch.command != nil {
		ch.recordSignalError(ch.command.Signal(s))
	}
}

// TerminateCommand sends SIGTERM to the command alone, and resumes its process group so that it can handle the signal.
func (ch *Child) TerminateCommand() {
	ch.Signal(syscall.SIGTERM)
	ch.ResumeGroup()
}

// Kill sends SIGKILL to all processes of the command. It does not rely on the shim, which has been idle and may be
// slow to wake. But it asks for its help, because only the shim sees the zombies of short-lived processes.
func (ch *Child) Kill() {
	ch.Tree.Kill()
	if !ch.killRequested {
		ch.killRequested = true
		_ = ch.requests.Encode(requestKill) // fails only if the shim is gone
	}
}

// AllExited reports whether the command and all of its descendants have exited.
func (ch *Child) AllExited() bool { return ch.pollRemains() == remainsNothing }

// OnlyDaemonsRemain is like AllExited, but ignores the descendants that have started their own session (setsid).
func (ch *Child) OnlyDaemonsRemain() bool { return ch.pollRemains() != remainsWork }

func (ch *Child) pollRemains() remains {
	ch.groupExists()
	return remains(ch.remains.Load())
}

// Close dismisses the shim, after which nothing stops the remaining processes. It waits for the shim, because every
// run would otherwise leave a zombie in a container whose PID 1 does not reap orphans.
func (ch *Child) Close() {
	ch.dismissed.Store(true)
	_ = ch.requests.Encode(requestExit) // fails only if the shim is gone
	ch.awaitShimExit()
	if ch.command != nil {
		_ = ch.command.Release()
	}
}

func (ch *Child) awaitShimExit() {
	select {
	case <-ch.shimExited:
	case <-time.After(shimExitTimeout):
	}
}
