// Package admission protects a sidecar from its clients. It limits concurrent requests ([Limiter]), the memory of
// large requests and responses ([Budget]), and open connections ([ConnLimit]). It is not intended for use by other
// modules, and any release may change it.
//
// The package decides only whether work may proceed. Package httpapi turns a rejection into a response. All types
// are safe for concurrent use, unless noted otherwise. Waiters are woken by events and deadlines; none polls.
package admission

import (
	"context"
	"log/slog"
)

// Config holds the limits of a [Controller]. See the Controller fields of the same names.
type Config struct {
	Requests, Watches, Streams int
	ResumedStreams             int // streams beyond Streams, for clients that resume a hold
	Running, Waiting, Held     int

	ResponseBytes, BodyBytes, WriteBytes int // ResponseBytes applies to Lists and to Responses

	Logger *slog.Logger // must not be nil
}

// Controller holds all limiters and memory budgets of one API.
type Controller struct {
	Requests *Limiter // all requests except those of administrators
	Watches  *Limiter // event streams and blocking queries
	Streams  *Limiter // hold streams, event streams and pipelines
	Running  *Limiter // pipelined requests that complete by themselves
	Waiting  *Limiter // pipelined requests that wait in a queue
	Held     *Limiter // locks that pipelines hold

	Lists     *Budget // lists, while they are being built
	Responses *Budget // large responses and frames, while clients receive them
	Bodies    *Budget // large request bodies
	Writes    *Budget // large values, until they are stored

	garbage garbageLimiter
	encoder chan struct{} // semaphore, see AwaitEncoder
}

// New returns a controller with the given limits.
func New(c Config) *Controller {
	return &Controller{
		Requests: NewLimiter(c.Requests, 0),
		Watches:  NewLimiter(c.Watches, 0),
		Streams:  NewLimiter(c.Streams, c.ResumedStreams),
		Running:  NewLimiter(c.Running, 0),
		Waiting:  NewLimiter(c.Waiting, 0),
		Held:     NewLimiter(c.Held, 0),

		Lists:     NewBudget(c.ResponseBytes, c.Logger),
		Responses: NewBudget(c.ResponseBytes, c.Logger),
		Bodies:    NewBudget(c.BodyBytes, c.Logger),
		Writes:    NewBudget(c.WriteBytes, c.Logger),

		encoder: make(chan struct{}, 1),
	}
}

// AwaitMemory waits until earlier bulk responses have been freed, so that another one may be built. On a busy
// machine, both garbage and the responses of disconnected clients can linger. It returns false if those responses
// outlast ctx or [ReserveTimeout]. The wait for a garbage collection has no time limit.
func (c *Controller) AwaitMemory(ctx context.Context) bool {
	if !c.Responses.drain(ctx) {
		return false
	}
	c.garbage.wait()
	return true
}

// AwaitEncoder waits until no other event stream is encoding a frame of its initial state. Hundreds of streams
// encoding concurrently would delay all other requests for seconds. It returns either ctx's error or a function that
// releases the encoder.
func (c *Controller) AwaitEncoder(ctx context.Context) (done func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case c.encoder <- struct{}{}:
		return func() { <-c.encoder }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
