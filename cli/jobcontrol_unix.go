//go:build unix

package cli

import (
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file implements job control. A command runs in its own process group, which is not the terminal's foreground
// process group. This process therefore receives Ctrl-C and Ctrl-Z, and forwards them.
//
// If the command reads from the terminal, as an editor or a password prompt does, the kernel stops it with SIGTTIN or
// SIGTTOU. This process then moves the command's process group to the foreground and resumes it.
//
// Whenever the terminal suspends this process, the command is suspended too. A suspended supervisor could not
// terminate the command before the lock expires. `elect` kills its command instead, and resigns before it is
// suspended. `run` refuses to be suspended if it cannot suspend and resume all of the work safely.

// notifyForwardedSignals returns a channel that receives the signals to forward to the command, and a function that
// stops their delivery. SIGINT and SIGTERM are not included. A signal that was ignored when this process started
// remains ignored, both here and in the command.
func notifyForwardedSignals() (<-chan os.Signal, func()) {
	ch := make(chan os.Signal, 16)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH} {
		if !signal.Ignored(s) {
			signal.Notify(ch, s)
		}
	}
	// A write to a closed stderr must not kill this process before the command. The command's own handling of SIGPIPE
	// is unaffected.
	drop := make(chan os.Signal, 1)
	signal.Notify(drop, syscall.SIGPIPE)
	return ch, func() { signal.Stop(ch); signal.Stop(drop) }
}

// canSuspend reports whether job control can suspend this process. It cannot suspend a container's init process.
func canSuspend() bool { return os.Getpid() != 1 }

// notifySuspendSignals returns a channel that receives the signals that suspend a job, and a function that stops the
// delivery. They are SIGTSTP for Ctrl-Z, and SIGTTIN if another process of a background pipeline reads from the terminal.
// The channel receives nothing if this process cannot be suspended.
func notifySuspendSignals() (<-chan os.Signal, func()) {
	ch := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN} {
		if canSuspend() && !signal.Ignored(s) {
			signal.Notify(ch, s)
		}
	}
	return ch, func() { signal.Stop(ch) }
}

// ignoreSIGTTOU makes this process ignore SIGTTOU. With stty tostop, the kernel sends that signal to a background
// process that writes to the terminal. While the command is in the foreground, printing a message would thus
// suspend this process, which could then not terminate the command in time.
//
// The command must not inherit the ignored signal; see catchSIGTTOU.
func ignoreSIGTTOU() { signal.Ignore(syscall.SIGTTOU) }

// catchSIGTTOU undoes ignoreSIGTTOU, so that the next child starts with the default action for SIGTTOU. A child
// inherits an ignored signal, and signal.Reset does not change that. A caught signal, however, reverts to its
// default action in the child, so catchSIGTTOU installs a handler.
// The handler also keeps SIGTTOU from stopping this process just as the command starts.
func catchSIGTTOU() { signal.Notify(make(chan os.Signal, 1), syscall.SIGTTOU) }

// jobControl manages this process's controlling terminal, if it has one.
type jobControl struct {
	tty                *os.File
	groups             []string // the process groups of this supervisor and the enclosing ones
	childInForeground  bool     // the command's group owns the terminal
	childNeedsTerminal bool     // the command is stopped until it gets the terminal
	previousForeground int      // the group from which the command got the terminal
}

func openJobControl(env environment) jobControl {
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return jobControl{}
	}
	groups := append(strings.Fields(env[supervisorGroupsEnvVar]), strconv.Itoa(unix.Getpgrp()))
	return jobControl{tty: tty, groups: groups}
}

// extendEnv adds [supervisorGroupsEnvVar] to the command's environment.
func (j *jobControl) extendEnv(env []string) []string {
	if j.tty == nil {
		return env
	}
	return append(env, supervisorGroupsEnvVar+"="+strings.Join(j.groups, " ")) // the last value wins
}

// close takes the terminal back from the command.
func (j *jobControl) close() {
	if j.tty != nil {
		j.reclaimTerminal()
		j.tty.Close()
	}
}

// noteNestedForeground must be called before the command is terminated. If the command of a nested supervisor owns the
// terminal, it makes reclaimTerminal take that back, because the nested supervisor may be killed before it can.
func (j *jobControl) noteNestedForeground() {
	if j.tty == nil || j.childInForeground {
		return
	}
	foreground, err := unix.IoctlGetInt(int(j.tty.Fd()), unix.TIOCGPGRP)
	if err == nil && isUnderNestedSupervisor(foreground) {
		j.childInForeground = true
		j.previousForeground = unix.Getpgrp()
	}
}

// moveToForeground moves the process group pgid to the terminal's foreground, and reports whether it is there now. It
// does so only if this supervisor or an enclosing one is in the foreground, so it never takes the terminal from
// another job.
func (j *jobControl) moveToForeground(pgid int) bool {
	if j.tty == nil {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(j.tty.Fd()), unix.TIOCGPGRP)
	switch {
	case err != nil:
		return false
	case foreground == pgid:
		return true
	case !slices.Contains(j.groups, strconv.Itoa(foreground)):
		return false
	}
	j.previousForeground = foreground
	j.childInForeground = j.setForeground(pgid)
	return j.childInForeground
}

// reclaimTerminal undoes moveToForeground.
func (j *jobControl) reclaimTerminal() {
	if j.childInForeground {
		j.setForeground(j.previousForeground)
		j.childInForeground = false
	}
}

// setForeground sets the foreground process group. It must be called after ignoreSIGTTOU, because calling it from the
// background raises SIGTTOU.
func (j *jobControl) setForeground(pgid int) bool {
	return unix.IoctlSetPointerInt(int(j.tty.Fd()), unix.TIOCSPGRP, pgid) == nil
}

// handleCommandStop is called when the signal s has stopped the command. If the command tried to use the terminal, it
// is moved to the foreground and resumed. If that is impossible, or if the user pressed Ctrl-Z, handleCommandStop
// reports that the job must be suspended, so that the shell sees that it has stopped.
func (g *supervisor) handleCommandStop(ch *childProcess, s syscall.Signal) (suspend bool) {
	if s != syscall.SIGTTIN && s != syscall.SIGTTOU {
		// Any stop signal other than Ctrl-Z was sent to the command alone, and its sender will resume it.
		return s == syscall.SIGTSTP && g.jobControl.childInForeground
	}
	g.jobControl.childNeedsTerminal = true
	g.resumeIfTerminalAvailable(ch)
	return g.jobControl.childNeedsTerminal // until the shell moves this job to the foreground
}

// resumeIfTerminalAvailable resumes a command that is waiting for the terminal, if the job is in the foreground.
func (g *supervisor) resumeIfTerminalAvailable(ch *childProcess) {
	if g.jobControl.childNeedsTerminal && g.jobControl.moveToForeground(ch.pgid) {
		g.jobControl.childNeedsTerminal = false
		ch.signalGroup(syscall.SIGCONT)
	}
}

// forwardSignal forwards s, and resumes a command that is waiting for the terminal so that it can handle the signal.
func (g *supervisor) forwardSignal(ch *childProcess, s os.Signal) {
	ch.signal(s)
	if g.jobControl.childNeedsTerminal {
		ch.signalGroup(syscall.SIGCONT)
	}
}

// refuseSuspension keeps the job running, and tells the user why.
func (g *supervisor) refuseSuspension(ch *childProcess, reason string) {
	if g.jobControl.childNeedsTerminal {
		g.printf("the command is waiting for the terminal; use fg to resume it")
		return
	}
	g.printf("this job cannot be suspended, because %s; use Ctrl-C to stop it", reason)
	ch.signalGroup(syscall.SIGCONT) // a command that owns the terminal has been stopped already
}

// suspend stops the command and then this process's own process group, as Ctrl-Z does. When the shell resumes
// this process, suspend resumes the command, but only if the lock is still held.
//
// There may be no shell to resume the job, as under ssh -t. Both processes then continue after a second, because
// the lock would otherwise be held forever.
func (g *supervisor) suspend(ch *childProcess) {
	if g.onLost.command != "" {
		g.refuseSuspension(ch, "the work that --on-lost stops would keep running")
		return
	}
	if ch.hasNestedSupervisor() {
		g.refuseSuspension(ch, "a nested sidelock command has to watch its own lock")
		return
	}
	ch.stop(ch.pidsOutsideGroup)
	if ch.hasNestedSupervisor() { // it has only just started
		ch.signalAll(syscall.SIGCONT)
		return
	}
	g.jobControl.childNeedsTerminal = false // it asks again when it is resumed
	wasForeground := g.jobControl.childInForeground
	g.jobControl.reclaimTerminal()
	start := time.Now()
	suspendOwnProcessGroup()
	flushSignals()
	select {
	case <-g.suspendSignals: // resuming a job cancels its pending stop signals
	default:
	}
	// lossCause first processes what the sidecar sent during the suspension, so its result is up to date.
	if g.lossCause() != nil {
		g.suspendedFor = time.Since(start)
		return
	}
	if wasForeground {
		g.jobControl.moveToForeground(ch.pgid)
	}
	ch.signalAll(syscall.SIGCONT)
}

// suspendTimeout is how long this process waits for a stop signal that it sent to itself to take effect.
const suspendTimeout = time.Second

// suspendOwnProcessGroup stops the process group of this process, and returns when it is resumed.
//
// It sends a job control signal rather than SIGSTOP. The kernel discards job control signals for an orphaned
// process group, which no shell could resume. In that case suspendOwnProcessGroup returns after suspendTimeout.
func suspendOwnProcessGroup() {
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	restoreHandler := stopOwnProcessGroup()
	defer restoreHandler()
	select {
	case <-resumed:
	case <-time.After(suspendTimeout): // the stop takes effect asynchronously, if at all
	}
}
