// Package admission protects a sidecar from its clients. It limits concurrent requests ([Limiter]), the memory of
// large requests and responses ([MemoryBudget]), and open connections ([ConnLimiter]). It is not intended for use by
// other modules, and any release may change it.
//
// The package decides only whether work may proceed. Package httpapi turns a rejection into a response. All types are
// safe for concurrent use, unless noted otherwise. Blocked callers are woken by events or timers, without polling.
package admission

import (
	"context"
	"log/slog"
)

// Config holds the limits of a [Controller].
type Config struct {
	MaxRequests     int // concurrent requests
	MaxWatches      int // event streams and blocking queries
	MaxStreams      int // hold streams, event streams and pipelines
	ReservedStreams int // additional streams that only clients resuming a hold may use

	MaxPipelineRunning int // non-blocking pipelined requests
	MaxPipelineWaiting int // pipelined requests that wait for a lock
	MaxPipelineHolds   int // locks held through pipelines

	ResponseBudgetBytes    int // applies separately to lists being built and to responses being sent
	RequestBodyBudgetBytes int // large request bodies being read
	ValueWriteBudgetBytes  int // large values waiting to be stored

	Logger *slog.Logger // must not be nil
}

// Controller holds all limiters and memory budgets of one API.
type Controller struct {
	RequestLimiter         *Limiter // all requests except those of administrators
	WatchLimiter           *Limiter // event streams and blocking queries
	StreamLimiter          *Limiter // hold streams, event streams and pipelines
	PipelineRunningLimiter *Limiter // non-blocking pipelined requests
	PipelineWaitingLimiter *Limiter // pipelined requests that wait for a lock
	PipelineHoldLimiter    *Limiter // locks that pipelines hold

	ListBudget        *MemoryBudget // lists, while they are being built
	ResponseBudget    *MemoryBudget // large responses and frames, while clients receive them
	RequestBodyBudget *MemoryBudget // large request bodies
	ValueWriteBudget  *MemoryBudget // large values, until they are stored

	garbageLimiter  garbageLimiter
	stateEncoderSem chan struct{} // semaphore, see AcquireStateEncoder
}

// New returns a controller with the given limits.
func New(c Config) *Controller {
	return &Controller{
		RequestLimiter:         NewLimiter(c.MaxRequests, 0),
		WatchLimiter:           NewLimiter(c.MaxWatches, 0),
		StreamLimiter:          NewLimiter(c.MaxStreams, c.ReservedStreams),
		PipelineRunningLimiter: NewLimiter(c.MaxPipelineRunning, 0),
		PipelineWaitingLimiter: NewLimiter(c.MaxPipelineWaiting, 0),
		PipelineHoldLimiter:    NewLimiter(c.MaxPipelineHolds, 0),

		ListBudget:        NewMemoryBudget(c.ResponseBudgetBytes, c.Logger),
		ResponseBudget:    NewMemoryBudget(c.ResponseBudgetBytes, c.Logger),
		RequestBodyBudget: NewMemoryBudget(c.RequestBodyBudgetBytes, c.Logger),
		ValueWriteBudget:  NewMemoryBudget(c.ValueWriteBudgetBytes, c.Logger),

		stateEncoderSem: make(chan struct{}, 1),
	}
}

// AwaitResponseMemory waits until the memory of earlier large responses has been freed, so that another one may be
// built. On a busy machine, that memory can linger in two forms: as responses to slow clients whose disconnection is
// not complete, and as uncollected garbage.
//
// It first waits for the responses, and returns false if ctx is done or [ReserveTimeout] passes. It then runs a
// garbage collection if necessary, which has no time limit.
func (c *Controller) AwaitResponseMemory(ctx context.Context) bool {
	if !c.ResponseBudget.waitUntilBelowTwiceLimit(ctx) {
		return false
	}
	c.garbageLimiter.collectIfNeeded()
	return true
}

// AcquireStateEncoder waits until no other event stream is encoding a frame of its initial state. The caller must call
// the returned function after encoding its own frame. If ctx is done first, AcquireStateEncoder returns the context's
// error.
//
// Streams take turns because hundreds of them encoding concurrently would delay all other requests for seconds.
func (c *Controller) AcquireStateEncoder(ctx context.Context) (done func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case c.stateEncoderSem <- struct{}{}:
		return func() { <-c.stateEncoderSem }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
