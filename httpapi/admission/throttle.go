package admission

import (
	"context"
	"time"

	"github.com/sidelock/sidelock/httpapi/apierr"
	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/raftnode"
	"golang.org/x/time/rate"
)

// While the replica lags, each API key has a token bucket of bytes. It can go into debt, because the size of a response
// is not known in advance.
const (
	throttledBytesPerSecond = 2 << 20
	throttledRequestBytes   = throttledBytesPerSecond / 500 // what a request costs besides its bodies
	throttleBurstBytes      = 10 * throttledRequestBytes
	maxThrottleDebtBytes    = 5 * throttledBytesPerSecond
)

// replicaLagBudget stands for the throttle in the metric of rejections.
const replicaLagBudget = "requests_during_replica_lag"

// keyThrottle limits the rate of one API key's ordinary requests while this node's replica lags.
//
// A follower receives and applies entries in sequence, and each step waits behind the requests in the run queue. The Raft
// leader needs only a quorum and does not slow down, so a busy follower would fall ever further behind. Without the
// throttle, TestCrowd_BusyFollower_OtherKeyGetsEventsInTime/large_reads fails.
type keyThrottle struct {
	limiter *rate.Limiter
	turn    chan struct{} // only one request has a reservation, so that the others also wait for debt that arises later
}

// throttleID gives a key's event streams their own bucket, so that they cannot starve its requests.
type throttleID struct {
	caller budget.Caller
	events bool
}

// throttle returns nil if the request is not being throttled. A single key never is, because there is no other to protect.
func (t *Ticket) throttle() *keyThrottle {
	c := t.controller
	if t.caller.KeyName() == "" || !t.cost.isSheddable() || c.config.Keys.Len() == 1 || !c.config.IsReplicaLagging() {
		return nil
	}
	id := throttleID{t.caller, t.cost == CostEventStream}
	k, ok := c.throttles.Load(id)
	if !ok {
		k, _ = c.throttles.LoadOrStore(id, &keyThrottle{
			limiter: rate.NewLimiter(throttledBytesPerSecond, throttleBurstBytes),
			turn:    make(chan struct{}, 1),
		})
	}
	return k.(*keyThrottle)
}

// Throttle delays an ordinary request while the replica lags, and rejects it after [budget.ReserveTimeout].
func (t *Ticket) Throttle(ctx context.Context) *apierr.Problem {
	k := t.throttle()
	if k == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, budget.ReserveTimeout)
	defer cancel()
	if !k.wait(ctx, t.controller.config.IsReplicaLagging) {
		return t.Reject(replicaLagBudget, raftnode.CodeOverloaded)
	}
	return nil
}

// ThrottleFrame delays the next frame of an event stream while the replica lags. It returns false if ctx is done first.
// Without it, TestCrowd_BusyFollower_OtherKeyGetsEventsInTime/event_streams fails in some runs.
func (t *Ticket) ThrottleFrame(ctx context.Context) bool {
	k := t.throttle()
	return k == nil || k.wait(ctx, t.controller.config.IsReplicaLagging)
}

func (k *keyThrottle) wait(ctx context.Context, isLagging func() bool) bool {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
		if !isLagging() || k.limiter.WaitN(ctx, throttledRequestBytes) == nil {
			return true
		}
		<-ctx.Done() // the limiter fails early, which would only speed up a retry storm
		return false
	case <-ctx.Done():
		return false
	}
}

// ChargeThrottle makes the caller's later requests wait for a request or response body of the given size.
func (t *Ticket) ChargeThrottle(size int) {
	k := t.throttle()
	if k == nil {
		return
	}
	for ; size > 0 && k.limiter.Tokens() > -maxThrottleDebtBytes; size -= throttleBurstBytes {
		k.limiter.ReserveN(time.Now(), min(size, throttleBurstBytes)) // a reservation cannot exceed the burst
	}
}
