package locks

import (
	"context"
	"errors"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// cutOffTimeout is how long a blocking request may go without a response from the cluster if its caller can retry
// through another node. It allows for one failed renewal, and leaves the caller a third of [lease.WaiterTTL] to reclaim
// its position in the queue.
const cutOffTimeout = lease.WaiterTTL * 2 / 3

// errCutOff is the cancellation cause and the result of a queued request whose cutOffTimeout has elapsed.
var errCutOff error = &replica.Error{
	Code: replica.CodeOutcomeUnknown,
	Detail: "request was queued, but this sidecar cannot reach the cluster to keep it there; " +
		"retry with the same lease ID, through another node if possible",
}

// cutOffTimer cancels a blocking request that this node cannot serve. Unlike a hold, a plain request can notify its caller
// only by failing. The zero value does nothing.
type cutOffTimer struct{ timer *time.Timer }

// withCutOffTimer returns a context that is canceled with cause errCutOff when the timer fires, and a function that
// releases both. The timer runs only if the request may block and ctx comes from [WithRetryableCancel]. Any other caller
// has no other node to go to, or does not know its lease ID, and is better off waiting for the outage to end.
func withCutOffTimer(ctx context.Context, wait time.Duration) (_ context.Context, _ cutOffTimer, stop func()) {
	if wait <= 0 || ctx.Value(retryableCallerKey{}) == nil {
		return ctx, cutOffTimer{}, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(cutOffTimeout, func() { cancel(errCutOff) })
	return ctx, cutOffTimer{timer}, func() { timer.Stop(); cancel(nil) }
}

// reset restarts the timer after a response from the cluster. It is safe for concurrent use.
func (t cutOffTimer) reset() {
	if t.timer != nil {
		t.timer.Reset(cutOffTimeout)
	}
}

func isCutOff(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errCutOff) }
