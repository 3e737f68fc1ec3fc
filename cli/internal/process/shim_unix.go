//go:build unix

package process

import (
	"context"
	"encoding/gob"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The shim is a copy of this program that stands between the supervisor and the command. As the command's parent and a
// subreaper, it remains an ancestor of all that the command starts, whatever its session, group or environment. It
// reports the results of wait(2) over a socket. If that closes before the shim is dismissed, the supervisor has died, so
// it kills all its descendants and runs the [Cleanup].
//
// It has its own process group, so that a signal to the supervisor's job misses it. It stays in the supervisor's session,
// because the command needs the terminal.
//
// The name and the messages must stay compatible: without /proc/self/exe, an upgrade can replace the executable while the
// supervisor waits for its lock.

// shimName is the process name of a shim. Its command line is that name, once or twice, and the socket's descriptor. Neither
// shows the name of the program or of the command, so pkill does not kill the shim along with those.
const shimName = "lock-standby"

const (
	// killInterval is the time between attempts to kill all processes.
	killInterval = 20 * time.Millisecond
	// maxSurveyInterval bounds the time until the shim notices a change that causes no SIGCHLD, such as a setsid.
	maxSurveyInterval = 100 * time.Millisecond
	// cleanupDelay is how long processes that survive SIGKILL can delay the cleanup, which may be what stops them.
	cleanupDelay = time.Second
)

// shimOrder is the first message to a shim. The command inherits the shim's environment and files.
type shimOrder struct {
	Command Command
	Cleanup Cleanup
}

// request is any later message to a shim.
type request int

const (
	requestKill request = iota + 1 // kill processes until none remains
	requestExit                    // leave the remaining processes alone
)

// report is a message from a shim.
type report struct {
	Kind    reportKind
	PID     int            // for reportStarted
	Errno   syscall.Errno  // for reportStartFailed
	Signal  syscall.Signal // for reportStopped and reportNeedsTerminal
	Status  ExitStatus     // for reportExited
	Remains remains        // for all kinds
}

type reportKind int

const (
	reportReady reportKind = iota + 1 // the shim runs, and the command has not started
	reportStarted
	reportStartFailed
	reportStopped
	reportContinued
	reportExited
	reportNeedsTerminal // after the command's exit, a member of its group has stopped to wait for the terminal
	reportRemains       // only Remains has changed
)

// init runs on the main thread, which lives as long as the process. Linux would otherwise kill the command early.
func init() {
	n := len(os.Args)
	if n < 2 || n > 3 || os.Args[n-2] != shimName {
		return
	}
	if fd, err := strconv.Atoi(os.Args[n-1]); err == nil {
		syscall.CloseOnExec(fd)
		runShim(os.NewFile(uintptr(fd), "supervisor"))
	}
	os.Exit(exitUnknown) // nobody reads it
}

// shim is the state of a shim process.
type shim struct {
	tree      Tree
	command   int // its PID, or 0 once it has exited
	subreaper bool
	remains   remains
	reports   *gob.Encoder
}

func runShim(socket *os.File) {
	// A service manager may signal all processes of a service.
	catch(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGABRT)
	childChanged := make(chan os.Signal, 1)
	signal.Notify(childChanged, syscall.SIGCHLD)
	nameShim()
	s := &shim{subreaper: adoptOrphans(), reports: gob.NewEncoder(socket)}
	decoder := gob.NewDecoder(socket)
	var order shimOrder
	if decoder.Decode(&order) != nil || !s.start(order.Command) {
		return
	}
	requests := make(chan request)
	go func() {
		defer close(requests)
		for r := request(0); decoder.Decode(&r) == nil; {
			requests <- r
		}
	}()
	if !s.serve(requests, childChanged) {
		s.killAll()
		order.Cleanup.run()
	}
}

// send reports whether the supervisor was still there to receive r.
func (s *shim) send(r report) bool {
	r.Remains = s.remains
	return s.reports.Encode(r) == nil
}

func (s *shim) start(c Command) (started bool) {
	if !s.send(report{Kind: reportReady}) {
		return false
	}
	pid, err := syscall.ForkExec(c.Path, c.Args,
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: NewGroupAttr()})
	if err != nil {
		errno := syscall.EINVAL
		_ = errors.As(err, &errno)
		s.send(report{Kind: reportStartFailed, Errno: errno})
		return false
	}
	killGroupAtExit(pid)
	s.command = pid
	s.tree = Tree{PGID: pid, SendSignal: syscall.Kill, root: os.Getpid()}
	s.send(report{Kind: reportStarted, PID: pid})
	return true
}

// serve follows the command's processes until the supervisor dismisses the shim or dies.
func (s *shim) serve(requests <-chan request, childChanged <-chan os.Signal) (dismissed bool) {
	killing := false
	for delay := time.Millisecond; ; {
		s.update()
		var poll <-chan time.Time
		switch {
		case s.remains == remainsNothing:
		case killing:
			s.tree.Kill()
			poll = time.After(killInterval)
		case s.command == 0:
			poll = time.After(delay)
			delay = min(2*delay, maxSurveyInterval)
		}
		select {
		case r, alive := <-requests:
			if !alive || r == requestExit {
				return alive
			}
			killing = true
		case <-childChanged:
		case <-poll:
		}
	}
}

// killAll kills processes until none remains, or those that do have had their time.
func (s *shim) killAll() {
	var giveUpAt time.Time
	for s.remains != remainsNothing {
		s.tree.Kill()
		if giveUpAt.IsZero() {
			giveUpAt = time.Now().Add(cleanupDelay) // the first scan alone may take that long
		} else if time.Now().After(giveUpAt) {
			return
		}
		time.Sleep(killInterval)
		s.update()
	}
}

// update reaps the children that have exited, and reports what has changed.
func (s *shim) update() {
	exit, hasChildren := s.reap()
	if s.command != 0 || s.remains == remainsNothing {
		return
	}
	previous := s.remains
	if s.subreaper && !hasChildren {
		s.remains = remainsNothing
	} else if s.remains = max(previous, s.tree.survey()); hasChildren && canListProcesses() {
		s.remains = min(s.remains, remainsDaemons) // /proc may hide other users' processes
	}
	if exit != nil {
		s.send(report{Kind: reportExited, Status: *exit})
	} else if s.remains != previous {
		s.send(report{Kind: reportRemains})
	}
}

// reap collects the pending changes of all children. It returns the command's exit, if that is among them.
func (s *shim) reap() (exit *ExitStatus, hasChildren bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED|unix.WCONTINUED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case pid <= 0:
			return exit, !errors.Is(err, syscall.ECHILD)
		case pid != s.command:
			s.reportIfNeedsTerminal(pid, status.StopSignal())
		case isContinued(status):
			s.send(report{Kind: reportContinued})
		case isStopped(status):
			s.send(report{Kind: reportStopped, Signal: causeOfStop(pid, status.StopSignal())})
		case status.Signaled():
			s.command, exit = 0, new(killedBy(status.Signal()))
		default:
			s.command, exit = 0, &ExitStatus{Code: status.ExitStatus()}
		}
	}
}

// reportIfNeedsTerminal reports an adopted member of the command's group that has stopped to wait for the terminal. While
// the command runs, it stops too, and stands for its group.
func (s *shim) reportIfNeedsTerminal(pid int, stoppedBy syscall.Signal) {
	if s.command != 0 || stoppedBy != syscall.SIGTTIN && stoppedBy != syscall.SIGTTOU {
		return
	}
	if pgid, _ := syscall.Getpgid(pid); pgid == s.tree.PGID {
		s.send(report{Kind: reportNeedsTerminal, Signal: stoppedBy})
	}
}

func killedBy(s syscall.Signal) ExitStatus {
	return ExitStatus{Code: exitSignalBase + int(s), Signal: unix.SignalName(s)}
}

// isContinued reports whether status indicates that a stopped process was resumed. [syscall.WaitStatus.Continued] is
// right only on Linux. On macOS and the BSDs, it is true for a process that SIGSTOP has stopped, and a resumed process
// appears to have been stopped or terminated by SIGCONT.
func isContinued(status syscall.WaitStatus) bool {
	const continued = 0xffff // on Linux and OpenBSD
	return status == continued || status.StopSignal() == syscall.SIGCONT || status.Signal() == syscall.SIGCONT
}

// isStopped reports whether status indicates that a process was stopped; see isContinued.
func isStopped(status syscall.WaitStatus) bool {
	return !isContinued(status) && (status.Stopped() || status.Continued())
}

// run runs the cleanup, if there is one, with its output on stderr. Nobody is left to act on its result.
func (c Cleanup) run() {
	if c.Command.Path == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Command.Path, c.Command.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = c.Env, os.Stderr, os.Stderr
	cmd.SysProcAttr = NewSessionAttr()
	cmd.Cancel = func() error { return KillGroup(cmd.Process) }
	_ = cmd.Run()
}
