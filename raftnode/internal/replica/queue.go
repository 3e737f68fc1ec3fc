package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/sidelock/sidelock/lease"
)

// Proposal is a command that waits to be written to the log.
type Proposal struct {
	Command []byte // encoded
	// Done is called once with the result and must not block. If the error does not wrap ErrNotApplied, the outcome
	// is unknown.
	Done func(lease.Result, error)

	opts    QueueOptions
	claimed atomic.Bool
}

// Claim takes ownership of the proposal and reports whether this was the first call. The queue claims a proposal to
// add it to a batch. The submitter claims it to cancel it, in which case Done is not called.
func (p *Proposal) Claim() bool { return !p.claimed.Swap(true) }

// Await submits the proposal with send and waits until its result arrives or ctx is done. If the error does not wrap
// ErrNotApplied, the outcome is unknown.
func (p *Proposal) Await(ctx context.Context, send func(*Proposal) error) (lease.Result, error) {
	type outcome struct {
		result lease.Result
		err    error
	}
	done := make(chan outcome, 1)
	p.Done = func(res lease.Result, err error) { done <- outcome{res, err} }
	if err := send(p); err != nil {
		return lease.Result{}, err
	}
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return lease.Result{}, p.Abandon(ctx.Err())
	}
}

// Abandon cancels the proposal if that is still possible. It returns cause, joined with ErrNotApplied if the command
// is certain to have no effect.
func (p *Proposal) Abandon(cause error) error {
	if p.Claim() {
		return errors.Join(ErrNotApplied, cause)
	}
	return cause
}

// Queue is a bounded queue of commands waiting for the next batch. It reserves extra capacity for priority commands,
// so that overload never costs a client its lease. Large value writes wait in a separate queue, so that they barely
// delay lock operations.
//
// All methods are safe for concurrent use.
type Queue struct {
	mu      sync.Mutex
	waiting []*Proposal
	bulk    bulkQueue
	closed  error
	ready   Notifier
	wanted  int      // queue length at which reached is signaled
	reached Notifier // nil until NotifyAtLen is called
}

// NewQueue returns an empty queue.
func NewQueue() *Queue { return &Queue{bulk: bulkQueue{locks: map[string]int{}}, ready: NewNotifier()} }

// Ready returns a channel that is signaled when proposals are waiting.
func (q *Queue) Ready() <-chan struct{} { return q.ready }

// Push adds a proposal. If it returns an error, either ErrQueueFull or the error passed to Close, Done is not called.
func (q *Queue) Push(p *Proposal, r QueueOptions) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	p.opts = r
	switch {
	case q.closed != nil:
		return q.closed
	case q.len() >= queueLimit+queueReserve, !r.Priority && q.len() >= queueLimit,
		r.Large && q.bulk.bytes+len(p.Command) > maxBulkQueueBytes:
		return ErrQueueFull
	case r.Large || q.bulk.locks[r.Lock] > 0:
		q.bulk.push(p)
	default:
		q.waiting = append(q.waiting, p)
	}
	q.ready.Notify()
	q.notifyReachedLocked()
	return nil
}

// NotifyAtLen returns a channel that is signaled once n commands are waiting. Channels returned by earlier calls are
// no longer signaled.
func (q *Queue) NotifyAtLen(n int) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wanted, q.reached = n, NewNotifier()
	q.notifyReachedLocked()
	return q.reached
}

// notifyReachedLocked signals q.reached if enough commands are waiting. q.mu must be held.
func (q *Queue) notifyReachedLocked() {
	if q.reached != nil && len(q.waiting) >= q.wanted {
		q.reached.Notify()
	}
}

// len returns the number of queued commands. q.mu must be held.
func (q *Queue) len() int { return len(q.waiting) + len(q.bulk.waiting) }

// Take removes and returns the next batch, limited to what fits in one log entry. The proposals in it can no longer
// be canceled. They are in FIFO order, except for large writes; see bulkQueue.
func (q *Queue) Take() []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	bulk := q.bulk.next(len(q.waiting) > 0)
	var batch []*Proposal
	bytes, n := 0, 0
	for _, p := range bulk {
		bytes += len(p.Command)
	}
	for _, p := range q.waiting {
		if len(batch)+len(bulk) >= maxBatchCommands || len(batch)+len(bulk) > 0 && bytes+len(p.Command) > maxBatchBytes {
			break
		}
		n++
		if p.Claim() {
			batch = append(batch, p)
			bytes += len(p.Command)
		}
	}
	if q.waiting = q.waiting[n:]; len(q.waiting) == 0 {
		q.waiting = nil
	}
	if q.len() > 0 {
		q.ready.Notify()
	}
	return append(batch, bulk...)
}

// IsYielding reports whether only the bulk queue has commands, and other commands have just overtaken them. A client
// that has just received its response may then overtake them with its next command too.
func (q *Queue) IsYielding() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) == 0 && 0 < q.bulk.overtaken && q.bulk.overtaken < maxOvertakes
}

// Close fails all queued proposals with err and makes Push return err from now on.
func (q *Queue) Close(err error) {
	q.mu.Lock()
	q.closed = err
	pending := append(q.waiting, q.bulk.waiting...)
	q.waiting, q.bulk = nil, bulkQueue{}
	q.mu.Unlock()
	for _, p := range pending {
		if p.Claim() {
			p.Done(lease.Result{}, err)
		}
	}
}

// HasPriority reports whether a command may use the queue's reserved capacity. These are the commands that keep alive
// or release something that a client already has.
func HasPriority(op lease.Op) bool {
	switch op {
	case lease.OpRenew, lease.OpRenewLease, lease.OpKeepAlive, lease.OpRelease, lease.OpRevokeLease, lease.OpEndWait,
		lease.OpResume, lease.OpDisconnect, lease.OpDetach, lease.OpOpenSession:
		return true
	}
	return false
}
