package process

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// DuplicateSignalWindow is how long a repeat of a signal counts as the same request. timeout(1) signals its child and
// then the whole process group, so a single timeout delivers the same signal twice.
const DuplicateSignalWindow = 100 * time.Millisecond

// StopSignalNames holds the names of the signals that may ask a process to stop.
var StopSignalNames = map[os.Signal]string{
	syscall.SIGINT: "SIGINT", syscall.SIGTERM: "SIGTERM", syscall.SIGHUP: "SIGHUP", syscall.SIGQUIT: "SIGQUIT",
}

// signalBacklog is how many signals of a kind may be unread before further ones are dropped.
const signalBacklog = 16

// Lifecycle owns the signals and the children of this process until it exits. A signal waits in one of its channels until
// it is read, so none is missed or has its default action between two steps of the program.
//
// A program has only one. A Lifecycle that does not come from [NewLifecycle] catches no signals, so that a test can send
// them to its channels.
type Lifecycle struct {
	// Stop receives the requests to stop: SIGINT, SIGTERM, and those that [Lifecycle.Supervise] adds.
	Stop chan os.Signal
	// Forwarded receives the other signals that are meant for the command; see [Lifecycle.Forward].
	Forwarded chan os.Signal
	// Suspend receives the signals that suspend a job. The reader must call [Lifecycle.SuspendOwnGroup] or refuse.
	Suspend chan os.Signal

	interrupts chan os.Signal // is never read
	children   reaper

	// The goroutine of routeSignals alone reads these channels, and uses the fields below them.
	unrouted    chan os.Signal
	calls       chan func()
	forwarding  bool
	hangupStops bool
}

// NewLifecycle catches SIGINT and SIGTERM.
func NewLifecycle() *Lifecycle {
	l := &Lifecycle{Stop: make(chan os.Signal, signalBacklog), interrupts: make(chan os.Signal, 1)}
	notify(l.Stop, os.Interrupt, syscall.SIGTERM)
	notify(l.interrupts, os.Interrupt)
	return l
}

// notify is like [signal.Notify], but a SIGHUP or SIGINT that was ignored when this process started remains ignored, both
// here and in its children. nohup and the background jobs of a script rely on that. No other signal can: the Go runtime
// replaces its inherited action before any other code runs, and does not reveal it.
func notify(ch chan<- os.Signal, signals ...os.Signal) {
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(ch, s)
		}
	}
}

// HangupMeaning says what SIGHUP asks of a process without a controlling terminal. With one, it means that the terminal has
// been closed.
type HangupMeaning int

// The meanings of SIGHUP.
const (
	HangupStops   HangupMeaning = iota // as for a job
	HangupReloads                      // as for a service
)

// Supervise takes over the remaining signals and the reaping of all children, for a process that runs a [Child]. It must be
// called once, before the process waits for anything. From then on, os/exec may not learn how a child has exited.
//
// While there is no command to forward them to, SIGQUIT is a request to stop, and so is a SIGHUP that does not mean a
// reload. The other signals are ignored, because there is nothing to reload.
func (l *Lifecycle) Supervise(hangup HangupMeaning) {
	if l.interrupts == nil {
		return
	}
	l.Forwarded = make(chan os.Signal, signalBacklog)
	l.Suspend = make(chan os.Signal, 1)
	l.unrouted = make(chan os.Signal, signalBacklog)
	l.calls = make(chan func())
	catchSupervisorSignals(l.unrouted, l.Suspend)
	l.hangupStops = hangup == HangupStops || hasControllingTerminal()
	l.children.start()
	go l.routeSignals()
}

// Forward sends SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2 and SIGWINCH to Forwarded until end is called. Those that are unread by
// then count as if they had arrived later.
func (l *Lifecycle) Forward() (end func()) {
	l.afterPendingSignals(func() { l.forwarding = true })
	return func() {
		l.afterPendingSignals(func() {
			l.forwarding = false
			for len(l.Forwarded) > 0 {
				l.route(<-l.Forwarded)
			}
		})
	}
}

// Flush returns once the signals that this process has caught are in their channels.
func (l *Lifecycle) Flush() { l.afterPendingSignals(func() {}) }

// Interrupted reports whether this process has ever received SIGINT.
func (l *Lifecycle) Interrupted() bool {
	flushRuntimeSignals()
	return len(l.interrupts) > 0
}

// SuspendOwnGroup stops the process group of this process, and returns when it is resumed. As in the kernel, the resumption
// cancels the pending requests to suspend.
func (l *Lifecycle) SuspendOwnGroup() {
	suspendOwnGroup()
	l.Flush()
	for len(l.Suspend) > 0 {
		<-l.Suspend
	}
}

func (l *Lifecycle) routeSignals() {
	for {
		select {
		case s := <-l.unrouted:
			l.route(s)
		case call := <-l.calls:
			for len(l.unrouted) > 0 {
				l.route(<-l.unrouted)
			}
			call()
		}
	}
}

func (l *Lifecycle) route(s os.Signal) {
	var target chan os.Signal
	switch {
	case l.forwarding:
		target = l.Forwarded
	case s == syscall.SIGQUIT, s == syscall.SIGHUP && l.hangupStops:
		target = l.Stop
	}
	select {
	case target <- s:
	default: // the signal is ignored, or the backlog is full
	}
}

// afterPendingSignals calls f on the goroutine of routeSignals, and waits for it. It does nothing before Supervise.
func (l *Lifecycle) afterPendingSignals(f func()) {
	if l.calls == nil {
		return
	}
	flushRuntimeSignals()
	done := make(chan struct{})
	l.calls <- func() {
		f()
		close(done)
	}
	<-done
}

// flushRuntimeSignals returns once the runtime has sent the signals that it has caught to their channels. It relies on
// signal.Stop, which waits for deliveries in progress.
func flushRuntimeSignals() {
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, syscall.SIGTERM)
	signal.Stop(ch)
}
