package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/api/dialerr"
	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/server/logging"
)

const (
	// sidecarWaitTimeout is how long a command waits for its sidecar to start or for a Raft leader to be elected.
	sidecarWaitTimeout = 30 * time.Second
	// failureReportInterval is the minimum time between two messages about the same kind of failure.
	failureReportInterval = time.Minute
)

// progressReporter prints the progress of a long-running command to stderr. It never blocks and is safe for
// concurrent use.
type progressReporter struct {
	invocation     *invocation
	out            *logging.AsyncWriter
	start          time.Time
	abortCommand   context.CancelCauseFunc // aborts the command if no sidecar is found; nil means keep waiting
	sidecarTimeout time.Duration           // how long to wait for a sidecar's first response

	mu               sync.Mutex
	waitDeadlineText string                    // time of day at which a round stops waiting; may be empty
	lastReportedAt   map[failureKind]time.Time // when each failure was last printed; cleared on success
	sidecarReached   bool                      // a sidecar has responded
}

// failureKind classifies failed attempts, so that a repeated failure can be recognized. Comparing error messages would
// not work, because details such as the port may differ each time.
type failureKind struct {
	code      string // code of the sidecar's error response
	connected bool   // a connection to the sidecar was established
	untrusted bool   // the sidecar's certificate was rejected
}

func newProgressReporter(inv *invocation, giveUp context.CancelCauseFunc) *progressReporter {
	return &progressReporter{
		invocation:     inv,
		out:            logging.NewAsyncWriter(inv.stderr, inv.host.timeout(flushTimeout)),
		start:          time.Now(),
		abortCommand:   giveUp,
		sidecarTimeout: inv.host.timeout(sidecarWaitTimeout),
		lastReportedAt: map[failureKind]time.Time{},
	}
}

// print prints a line that is prefixed with the name of the command.
func (p *progressReporter) print(format string, args ...any) {
	fmt.Fprintf(p.out, "%s: %s\n", p.invocation.commandPath, fmt.Sprintf(format, args...))
}

// reportWaiting prints what the command is waiting for. holder is from [describeHolder], or empty if it is unknown.
func (p *progressReporter) reportWaiting(resource, holder string) {
	if holder != "" {
		resource += ", " + holder
	}
	p.print("waiting for %s", display.ReplaceUnprintable(resource))
}

// setWaitDeadline sets the time of day at which a scheduled job will stop waiting for its lock.
// [progressReporter.reportFailure] prints it as "waiting until …". An empty string clears it.
func (p *progressReporter) setWaitDeadline(clock string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waitDeadlineText = clock
}

// shouldReport reports whether a failure should be printed now, and if so records it as printed. The first
// failure of each kind is printed, and repeats are printed once per failureReportInterval. While a scheduled job
// waits for its round, repeats are never printed, because cron mails all output.
func (p *progressReporter) shouldReport(kind failureKind) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, seen := p.lastReportedAt[kind]
	due := !seen || p.waitDeadlineText == "" && time.Since(last) >= failureReportInterval
	if due {
		p.lastReportedAt[kind] = time.Now()
	}
	return due
}

// isFailing reports whether a failure has been printed and nothing has succeeded since.
func (p *progressReporter) isFailing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.lastReportedAt) > 0
}

// reportFailure prints why a request failed and is being retried. It is the callback for client.WithOnRetry.
//
// It also aborts the command if no sidecar has been reached within sidecarTimeout. The timeout allows for a
// sidecar container that starts slightly after the command. Once a sidecar has been reached, the command is never
// aborted, because that sidecar is presumably just restarting.
func (p *progressReporter) reportFailure(err error) {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	kind := failureKind{code: errorCode(err), connected: !dialerr.Is(err), untrusted: untrusted}
	report := p.shouldReport(kind)
	p.mu.Lock()
	deadline := p.waitDeadlineText
	p.sidecarReached = p.sidecarReached || kind.connected
	absent := !p.sidecarReached && time.Since(p.start) >= p.sidecarTimeout
	p.mu.Unlock()
	switch {
	case !report:
	case deadline == "":
		p.print("%s; trying again", p.invocation.describeError(err))
	case kind.code == api.CodeNoQuorum, kind.code == api.CodeNoLeader:
		p.print("no quorum; waiting until %s", deadline)
	default:
		p.print("%s; waiting until %s", errorText(err), deadline)
	}
	if absent && p.abortCommand != nil {
		p.abortCommand(err)
	}
}

// recordSuccess records that the sidecar has responded successfully, so the next failure is printed immediately.
func (p *progressReporter) recordSuccess() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.lastReportedAt)
	p.sidecarReached = true
}
