package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/httpapi/apierr"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/raftnode"
)

// throttleRate is what a throttled key may use per second. It pays for a request with time, which it must wait before its
// next one.
type throttleRate struct {
	requests int // a write to an event stream and a line of a pipeline each count as a request
	bytes    int // of request and response bodies
}

var (
	ordinaryRate = throttleRate{requests: 500, bytes: 2 << 20}
)

const (
	maxThrottleCredit = 20 * time.Millisecond // allows a small burst
	maxThrottleDebt   = 5 * time.Second

	// Once the replica has caught up, the rates double at intervals before the throttle expires, as in TCP's slow start.
	// Otherwise everything that has waited would start concurrently, and could no longer be held back if the lag returns.
	throttleDoublingInterval = 2 * time.Second
	throttleDoublings        = 5
)

// replicaLagBudget stands for the throttle in the metric of rejections.
const replicaLagBudget = "requests_during_replica_lag"

// LagThrottle limits the rate of each API key's requests or events while this node's replica lags. It is safe for
// concurrent use.
//
// A follower receives and applies entries in sequence, and each step waits behind the requests in the run queue. The Raft
// leader needs only a quorum and does not slow down, so a busy follower would fall ever further behind.
type LagThrottle struct {
	isLagging func() bool
	keyring   *keys.Keyring
	rate      throttleRate
	buckets   sync.Map                  // from the budget.Caller of a key to its *tokenBucket
	laggedAt  atomic.Pointer[time.Time] // nil unless the throttle is active
}

// rateFactor returns the number by which the rates are multiplied, or 0 if they are unlimited.
func (t *LagThrottle) rateFactor() int {
	if t.isLagging() {
		t.laggedAt.Store(new(time.Now()))
		return 1
	}
	at := t.laggedAt.Load()
	if at == nil {
		return 0
	}
	if doublings := time.Since(*at) / throttleDoublingInterval; doublings < throttleDoublings {
		return 1 << doublings
	}
	t.laggedAt.CompareAndSwap(at, nil)
	return 0
}

// timeFor returns how long an amount takes at the current multiple of a rate.
func (t *LagThrottle) timeFor(amount, perSecond int) time.Duration {
	factor := t.rateFactor()
	if factor == 0 {
		return 0
	}
	return time.Duration(amount) * time.Second / time.Duration(perSecond*factor)
}

// bucket returns nil if the caller is not being throttled. A single key never is, because there is no other to protect.
func (t *LagThrottle) bucket(c budget.Caller) *tokenBucket {
	if c.KeyName() == "" || t.keyring.Len() == 1 || t.rateFactor() == 0 {
		return nil
	}
	b, ok := t.buckets.Load(c)
	if !ok {
		b, _ = t.buckets.LoadOrStore(c, &tokenBucket{turn: make(chan struct{}, 1)})
	}
	return b.(*tokenBucket)
}

// ChargeBytes makes the caller's later requests wait for a body of the given size.
func (t *LagThrottle) ChargeBytes(c budget.Caller, size int) {
	if b := t.bucket(c); b != nil {
		b.charge(t.timeFor(size, t.rate.bytes))
	}
}

// Wait waits until the caller has no debt or the throttle has expired. It returns false if ctx is done first.
func (t *LagThrottle) Wait(ctx context.Context, c budget.Caller) bool {
	b := t.bucket(c)
	if b == nil {
		return true
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return false
	}
	for t.rateFactor() > 0 {
		debt := b.debt()
		if debt <= 0 {
			b.charge(t.timeFor(1, t.rate.requests))
			break
		}
		select {
		case <-time.After(debt):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// tokenBucket is a rate limit that can go into debt, because the size of a response is not known in advance.
type tokenBucket struct {
	turn chan struct{} // held by the request that goes next

	mu        sync.Mutex
	paidOffAt time.Time
}

func (b *tokenBucket) debt() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Until(b.paidOffAt)
}

func (b *tokenBucket) charge(cost time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	debt := max(b.paidOffAt.Sub(now), -maxThrottleCredit)
	b.paidOffAt = now.Add(min(debt+cost, maxThrottleDebt))
}

// Throttle makes an ordinary request wait for the [LagThrottle], and rejects it after [budget.ReserveTimeout].
func (t *Ticket) Throttle(ctx context.Context) *apierr.Problem {
	throttle := &t.controller.throttle
	if throttle.bucket(t.caller) == nil || !t.cost.isThrottled() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, budget.ReserveTimeout)
	defer cancel()
	if throttle.Wait(ctx, t.caller) {
		return nil
	}
	return t.Reject(replicaLagBudget, raftnode.CodeOverloaded)
}

// ChargeThrottle makes the caller's later requests wait for a request or response body of the given size.
func (t *Ticket) ChargeThrottle(size int) {
	if t.cost.isThrottled() {
		t.controller.throttle.ChargeBytes(t.caller, size)
	}
}

// isThrottled exempts holds and pipelines, which may be resuming, and the scrapes that reveal the lag.
func (c Cost) isThrottled() bool {
	return c.Class() == budget.Ordinary && c != CostHold && c != CostPipeline && c != CostScrape
}
