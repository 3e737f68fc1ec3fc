package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// notifyShutdownSignals returns a channel that receives SIGINT and SIGTERM, and a function that stops the
// delivery.
func notifyShutdownSignals() (<-chan os.Signal, func()) {
	// Buffer two signals: the first shuts down gracefully, the second immediately.
	ch := make(chan os.Signal, 2)
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGTERM} {
		// A shell script starts background jobs with SIGINT ignored so that Ctrl-C does not stop them. Respect that.
		if !signal.Ignored(s) {
			signal.Notify(ch, s)
		}
	}
	return ch, func() { signal.Stop(ch) }
}

// flushSignals returns once the signals that the runtime has caught have been sent to their channels. It relies on
// signal.Stop, which waits for deliveries in progress.
func flushSignals() {
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, syscall.SIGTERM)
	signal.Stop(ch)
}

// withSignalCancel returns a context that is canceled by the first signal, with a [signalError] as the cause. A
// second signal calls onSecond, at most once and on another goroutine. The returned function stops watching for
// signals and waits for that goroutine to exit.
func withSignalCancel(parent context.Context, signals <-chan os.Signal, onSecond func()) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		select {
		case first := <-signals:
			cancel(&signalError{first})
			if awaitSecondSignal(first, signals, quit) {
				onSecond()
			}
		case <-quit:
		}
	}()
	return ctx, func() {
		close(quit)
		<-done
		cancel(nil)
	}
}

// duplicateSignalWindow is how long a repeat of the same signal is ignored; see awaitSecondSignal.
const duplicateSignalWindow = 100 * time.Millisecond

// awaitSecondSignal waits for a second signal, and returns false if quit is closed first. A repeat of the first
// signal within duplicateSignalWindow does not count. timeout(1) signals its child and then the whole process
// group, so a single timeout delivers the same signal twice.
func awaitSecondSignal(first os.Signal, signals <-chan os.Signal, quit <-chan struct{}) bool {
	for start := time.Now(); ; {
		select {
		case s := <-signals:
			if s != first || time.Since(start) > duplicateSignalWindow {
				return true
			}
		case <-quit:
			return false
		}
	}
}

// signalError indicates that a command was interrupted by a signal.
type signalError struct{ signal os.Signal }

// Error returns a message that names the signal, either SIGINT or SIGTERM.
func (i *signalError) Error() string {
	if i.signal == os.Interrupt {
		return "got SIGINT"
	}
	return "got SIGTERM"
}

// Unwrap returns context.Canceled.
func (i *signalError) Unwrap() error { return context.Canceled }

// toExitError returns an error that carries the exit code of a program killed by the signal.
func (i *signalError) toExitError() error {
	if s, ok := i.signal.(syscall.Signal); ok {
		return silentExitError(ExitSignalBase + int(s))
	}
	return silentExitError(ExitFailed)
}
