package locks

import (
	"context"
	"sync"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// maxWithdrawalBacklog is the number of unfinished withdrawals at which a caller's acquire requests wait.
const maxWithdrawalBacklog = 1024

// withdrawalBacklog counts each caller's background withdrawals. They outlive the reservations of their requests, so a
// client that keeps disconnecting could otherwise start them faster than the cluster applies them.
//
// It is not a [budget.Budget], because a withdrawal cannot be rejected, and one caller's excess must not delay another.
// It is safe for concurrent use.
type withdrawalBacklog struct {
	mu      sync.Mutex
	counts  map[budget.Caller]int
	drained replica.Broadcast // a count has fallen below the limit
}

func (b *withdrawalBacklog) add(c budget.Caller) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counts[c]++
}

func (b *withdrawalBacklog) remove(c budget.Caller) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counts[c]--
	switch b.counts[c] {
	case 0:
		delete(b.counts, c)
	case maxWithdrawalBacklog - 1:
		b.drained.NotifyAll()
	}
}

// isFull reports whether the caller of ctx has reached the limit.
func (b *withdrawalBacklog) isFull(ctx context.Context) bool {
	c := budget.CallerFrom(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.counts[c] >= maxWithdrawalBacklog
}

// awaitCapacity waits until the caller of ctx is below the limit. It returns a *replica.Error if ctx is done first.
func (b *withdrawalBacklog) awaitCapacity(ctx context.Context) error {
	for drained := b.drained.Changed(); b.isFull(ctx); drained = b.drained.Changed() {
		select {
		case <-drained:
		case <-ctx.Done():
			return &replica.Error{
				Code:   replica.CodeOverloaded,
				Err:    ctx.Err(),
				Budget: "withdrawal_backlog",
				Detail: "too many abandoned requests of this caller are still being canceled; retry shortly",
			}
		}
	}
	return nil
}
