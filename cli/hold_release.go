package cli

import (
	"context"
	"errors"
	"math"
	"os"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/cli/internal/supervisor"
	"github.com/sidelock/sidelock/client"
)

const (
	// releaseTimeout bounds the release of a grant that is still held. Like releaseAfterSignalTimeout, it applies to each
	// address of --server, so that the client has time to try them all.
	releaseTimeout = 10 * time.Second
	// lostOrInterruptedReleaseTimeout replaces releaseTimeout if the grant is already lost or the user has interrupted
	// the program. A long wait is not worthwhile in those cases.
	lostOrInterruptedReleaseTimeout = time.Second
	// releaseAfterSignalTimeout bounds the release after SIGINT or SIGTERM has stopped the command. Whoever sent the
	// signal is waiting for this process to exit, and the sidecar may have been stopped already. All addresses together
	// get at most releaseTimeout.
	releaseAfterSignalTimeout = 3 * time.Second
	// roundResultTimeout is how long `run` keeps trying to release the lock of a scheduled job and report the job's
	// exit code. It matches the client's own retry limit.
	roundResultTimeout = time.Hour
)

// letGrantExpire lets g expire instead of releasing it, so that work that could not be stopped has as long as possible to
// finish before the next holder starts.
func (h *holdRunner) letGrantExpire(g grant) {
	ctx, cancel := context.WithTimeout(context.Background(), h.invocation.host.timeout(releaseAfterSignalTimeout))
	defer cancel()
	switch err := g.Abandon(ctx); {
	case err != nil:
		h.progress.print("%s should be left to expire, but the sidecar may release it earlier (%s)", h, errorText(err))
	case g.UntilDeadline() > 0:
		h.progress.print("%s was not released; it expires within %s", h, display.Duration(h.options.TTL))
	}
}

// reportsResult reports whether the release carries the exit code of a round. It does not after a loss: the supervisor then
// terminated the command, so the code says nothing about the job.
func (h *holdRunner) reportsResult(v supervisor.Result) bool {
	return h.options.Round.Name != "" && v.Started && v.LossCause == nil
}

// sendRelease releases g, and tells the cluster how its work ended.
func (h *holdRunner) sendRelease(ctx context.Context, g grant, v supervisor.Result) error {
	switch lock, isLock := g.(*client.Lock); {
	case v.StayedStopped:
		return g.ReleaseStalled(ctx)
	case isLock && !v.Started:
		return lock.ReleaseNotStarted(ctx)
	case isLock && h.reportsResult(v):
		ctx, cancel := h.cancelOnSignal(ctx)
		defer cancel()
		return lock.ReleaseWithExitCode(ctx, uint8(min(v.Status.Code, math.MaxUint8))) // Windows has 32-bit codes
	}
	return g.Release(ctx)
}

// timeoutForRelease returns how long to wait for the release of a grant whose work has ended as v says.
func (h *holdRunner) timeoutForRelease(v supervisor.Result) time.Duration {
	if v.LossCause != nil {
		return h.invocation.host.timeout(lostOrInterruptedReleaseTimeout)
	}
	addresses := time.Duration(h.invocation.countAddresses(context.Background()))
	switch {
	case v.StopRequested:
		return min(addresses*releaseAfterSignalTimeout, releaseTimeout)
	case !h.reportsResult(v):
		return h.invocation.host.timeout(addresses * releaseTimeout)
	case h.roundDeadline.IsZero():
		return roundResultTimeout
	}
	return max(addresses*releaseTimeout, min(roundResultTimeout, time.Until(h.roundDeadline)))
}

// release releases g, and prints a message if that fails while g is still held.
func (h *holdRunner) release(g grant, v supervisor.Result) {
	ctx, cancel := context.WithTimeout(context.Background(), h.timeoutForRelease(v))
	defer cancel()
	go feedWatchdog(ctx, h.invocation.env)
	switch err := h.sendRelease(ctx, g, v); {
	case err == nil || v.LossCause != nil:
	case errors.Is(err, client.ErrLost):
		h.progress.print("%s was lost before it was released: the command may have finished without holding it", h)
	case h.reportsResult(v):
		h.progress.print("%s: failed to report that round %s finished with exit code %d; "+
			"the cluster will record the round as lost (%s)",
			display.Names(h.names), h.options.Round.Name, v.Status.Code, errorText(err))
	default:
		h.progress.print("%s could not be released (%s); it expires within %s", h, errorText(err),
			display.Duration(h.options.TTL))
	}
}

// cancelOnSignal returns a context that is canceled shortly after the next request to stop. It lets the user interrupt the
// report of a round's result, which is otherwise retried for up to an hour. The short delay gives a healthy cluster time to
// record the result anyway. SIGHUP does not count, because the result matters even if the terminal has been closed.
func (h *holdRunner) cancelOnSignal(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	go func() {
		for s := os.Signal(syscall.SIGHUP); s == syscall.SIGHUP; {
			select {
			case s = <-h.invocation.lifecycle.Stop:
			case <-ctx.Done():
				return
			}
		}
		time.AfterFunc(lostOrInterruptedReleaseTimeout, cancel)
	}()
	return ctx, cancel
}
