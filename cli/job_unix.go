//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file implements job control. A command runs in its own process group, which is not the terminal's foreground
// group, so this process receives Ctrl-C and Ctrl-Z and forwards them. If the command reads from the terminal (an
// editor, a password prompt, a shell), the kernel stops it with SIGTTIN or SIGTTOU. This process then moves the
// command's group to the foreground and resumes it. The command never runs while the terminal has suspended this
// process, which would be unable to terminate it before the deadline.

// forwardedSignals returns a channel of the signals, other than SIGINT and SIGTERM, that are forwarded to the
// command, and a function that stops their delivery. A signal that was ignored when this process started remains
// ignored, by the command as well.
func forwardedSignals() (<-chan os.Signal, func()) {
	ch := make(chan os.Signal, 16)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
		syscall.SIGTSTP} {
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

// suspendSignals returns a channel that receives Ctrl-Z, and a function that stops the delivery. It receives nothing
// in a container's init process, which cannot be suspended.
func suspendSignals() (<-chan os.Signal, func()) {
	ch := make(chan os.Signal, 1)
	if os.Getpid() != 1 && !signal.Ignored(syscall.SIGTSTP) {
		signal.Notify(ch, syscall.SIGTSTP)
	}
	return ch, func() { signal.Stop(ch) }
}

// ignoreSIGTTOU ignores SIGTTOU. Otherwise, with stty tostop, printing a message while the command owns the terminal
// would suspend this process, which could then not terminate the command in time. A command must not inherit this
// setting; see catchSIGTTOU.
func ignoreSIGTTOU() { signal.Ignore(syscall.SIGTTOU) }

// catchSIGTTOU undoes ignoreSIGTTOU for the next child. It installs a handler because a child inherits ignored
// signals, even after signal.Reset, but not caught ones.
func catchSIGTTOU() {
	if signal.Ignored(syscall.SIGTTOU) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGTTOU)
	}
}

// jobControl manages this process's controlling terminal, if it has one.
type jobControl struct {
	tty               *os.File
	childInForeground bool // the command's group owns the terminal
}

func openJobControl() jobControl {
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return jobControl{}
	}
	return jobControl{tty: tty}
}

// close makes this process's group the foreground group again.
func (j *jobControl) close() {
	if j.tty != nil {
		j.reclaimTerminal()
		j.tty.Close()
	}
}

// giveTerminal makes group the terminal's foreground process group and reports whether it now is. It does nothing if
// some third group is in the foreground.
func (j *jobControl) giveTerminal(group int) bool {
	if j.tty == nil {
		return false
	}
	switch foreground, err := unix.IoctlGetInt(int(j.tty.Fd()), unix.TIOCGPGRP); {
	case err != nil:
		return false
	case foreground == group:
		return true
	case foreground != unix.Getpgrp():
		return false
	}
	j.childInForeground = j.setForeground(group)
	return j.childInForeground
}

// reclaimTerminal makes this process's group the foreground group again.
func (j *jobControl) reclaimTerminal() {
	if j.childInForeground {
		j.setForeground(unix.Getpgrp())
		j.childInForeground = false
	}
}

// setForeground sets the foreground process group. It must be called after ignoreSIGTTOU, because calling it from the
// background raises SIGTTOU.
func (j *jobControl) setForeground(group int) bool {
	return unix.IoctlSetPointerInt(int(j.tty.Fd()), unix.TIOCSPGRP, group) == nil
}

// forwardSignal forwards a signal to the command.
func (g *supervisor) forwardSignal(ch *childProcess, s os.Signal) {
	if s == syscall.SIGTSTP {
		g.suspend(ch)
		return
	}
	ch.signal(s)
}

// handleChildStop reacts to the command being stopped by job control.
func (g *supervisor) handleChildStop(ch *childProcess, s syscall.Signal) {
	switch {
	case s == syscall.SIGTTIN || s == syscall.SIGTTOU:
		if g.job.giveTerminal(ch.pgid) {
			ch.signalGroup(syscall.SIGCONT)
		} else {
			g.suspend(ch) // until the shell moves this job to the foreground
		}
	case s == syscall.SIGTSTP && g.job.childInForeground:
		g.suspend(ch)
	}
	// Any other stop signal was sent to the command alone, and its sender will resume it.
}

// suspend stops the command and this process's own group, as Ctrl-Z does, until the shell resumes the job. The
// command is then resumed only if the lock is still held. If there is no shell to resume the job, as under ssh -t,
// both continue after a second, because the lock would otherwise be held forever.
func (g *supervisor) suspend(ch *childProcess) {
	if os.Getpid() == 1 {
		return // a container's init process cannot be suspended
	}
	ch.signalAll(syscall.SIGSTOP)
	wasForeground := g.job.childInForeground
	g.job.reclaimTerminal()
	start := time.Now()
	suspendOwnGroup()
	if g.lossCause() != nil { // the client has caught up on all that the sidecar sent meanwhile
		g.suspendedFor = time.Since(start)
		return
	}
	if wasForeground {
		g.job.giveTerminal(ch.pgid)
	}
	ch.signalAll(syscall.SIGCONT)
}

// suspendOwnGroup stops this process's group and returns when it is resumed. The kernel does not stop an orphaned
// process group, which no shell could resume; in that case suspendOwnGroup returns after suspendTimeout. This
// exception applies to the job control signals but not to SIGSTOP. SIGTTIN is used instead of SIGTSTP because the Go
// runtime catches SIGTSTP permanently after the first signal.Notify.
func suspendOwnGroup() {
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	_ = syscall.Kill(0, syscall.SIGTTIN)
	select {
	case <-resumed:
	case <-time.After(suspendTimeout): // the stop takes effect asynchronously, if at all
	}
}
