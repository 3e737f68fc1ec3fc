package cli

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sidelock/sidelock/cli/internal/supervisor"
)

// leaveQueueGracePeriod is the time allowed for the client to notify the sidecar that it is leaving the queue.
const leaveQueueGracePeriod = 100 * time.Millisecond

// errSuspended interrupts a wait when job control suspends the program.
var errSuspended = errors.New("suspended")

// acquire waits for a lock or leadership by calling the request function, and returns its result. The context passed to
// that function is canceled when acquire returns. A request to stop aborts the wait with a [signalError].
//
// On Ctrl-Z, acquire leaves the queue before it suspends the program, because a suspended waiter would block those
// behind it. It calls the request function again when the program is resumed.
func (h *holdRunner) acquire(request func(context.Context) (grant, error)) (grant, error) {
	for {
		g, err := h.acquireOnce(request)
		if !errors.Is(err, errSuspended) {
			h.progress.recordSuccess()
			if err == nil {
				go h.reportRenewalRecovery(g)
			}
			return g, err
		}
		time.Sleep(leaveQueueGracePeriod) // a suspended process cannot send anything
		h.invocation.lifecycle.SuspendOwnGroup()
	}
}

// acquireOnce makes a single call to the request function. It cancels the request if a signal arrives, or if the
// progress reporter gives up waiting for a sidecar. If the request obtains a grant despite being canceled, acquireOnce
// releases the grant.
func (h *holdRunner) acquireOnce(request func(context.Context) (grant, error)) (grant, error) {
	ctx, cancel := context.WithCancel(h.sidecarWaitCtx)
	reported := false
	h.options.OnQueued = func(position int) {
		h.progress.recordSuccess()
		// A user at a terminal wants to see every change of position, but a log needs only the first. A scheduled
		// job that runs without a terminal prints nothing, because cron would mail the output.
		if h.invocation.host.isTerminal(h.invocation.stderr) || !reported && h.options.Round.Name == "" {
			reported = true
			h.reportQueuePosition(ctx, position)
		}
	}
	var cause error // why the wait was aborted
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case s := <-h.invocation.lifecycle.Stop:
			cause = &signalError{s}
		case <-h.invocation.lifecycle.Suspend:
			cause = errSuspended
		case <-ctx.Done():
		}
		cancel()
	})
	wg.Go(func() { feedWatchdog(ctx, h.invocation.env) })
	g, err := request(ctx)
	cancel()
	wg.Wait()
	if cause == nil {
		cause = context.Cause(h.sidecarWaitCtx)
	}
	if cause != nil && err == nil {
		h.release(g, supervisor.Result{})
	}
	if cause != nil {
		return nil, cause
	}
	return g, err
}
