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
	// Done is called once with the result and must not block. An error wraps ErrNotApplied, or the
	// outcome is unknown.
	Done func(lease.Result, error)

	rank    Rank
	claimed atomic.Bool
}

// Claim reports whether this is its first call. The queue claims a proposal to put it into a batch. The caller claims
// it to cancel it, and Done is not called then.
func (p *Proposal) Claim() bool { return !p.claimed.Swap(true) }

// Await proposes the command with send, and waits for its result or for ctx. An error wraps ErrNotApplied if
// the command has no effect; otherwise its outcome is unknown.
func (p *Proposal) Await(ctx context.Context, send func(*Proposal) error) (lease.Result, error) {
	type outcome struct {
		result lease.Result
		err    error
	}
	back := make(chan outcome, 1)
	p.Done = func(res lease.Result, err error) { back <- outcome{res, err} }
	if err := send(p); err != nil {
		return lease.Result{}, err
	}
	select {
	case o := <-back:
		return o.result, o.err
	case <-ctx.Done():
		return lease.Result{}, p.Abandon(ctx.Err())
	}
}

// Abandon cancels the proposal if possible. The error is why, and wraps ErrNotApplied if the command has no effect.
func (p *Proposal) Abandon(why error) error {
	if p.Claim() {
		return errors.Join(ErrNotApplied, why)
	}
	return why
}

// Queue holds the commands that wait for the next batch. It is bounded. Commands with priority have
// additional room, so that load never costs a client its lease. All methods are safe for concurrent
// use.
//
// Large values wait apart, so that they hardly delay locks.
type Queue struct {
	mu      sync.Mutex
	waiting []*Proposal
	values  lane
	closed  error
	ready   Notifier
	wanted  int      // commands for which reached has a value
	reached Notifier // nil: nobody waits
}

// NewQueue returns an empty queue.
func NewQueue() *Queue { return &Queue{values: lane{locks: map[string]int{}}, ready: NewNotifier()} }

// Ready has a value when proposals wait.
func (q *Queue) Ready() <-chan struct{} { return q.ready }

// Push adds a proposal. It returns ErrQueueFull, or the error that Close was called with; Done is
// not called then.
func (q *Queue) Push(p *Proposal, r Rank) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	p.rank = r
	switch {
	case q.closed != nil:
		return q.closed
	case q.len() >= queueLimit+queueReserve, !r.Priority && q.len() >= queueLimit,
		r.Large && q.values.bytes+len(p.Command) > laneBytes:
		return ErrQueueFull
	case r.Large || q.values.locks[r.Lock] > 0:
		q.values.push(p)
	default:
		q.waiting = append(q.waiting, p)
	}
	q.ready.Notify()
	q.tellReached()
	return nil
}

// Reached returns a channel that has a value once n commands wait. It replaces the channel of the last
// call.
func (q *Queue) Reached(n int) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wanted, q.reached = n, NewNotifier()
	q.tellReached()
	return q.reached
}

// tellReached tells whoever waits for q.wanted commands. q.mu is held.
func (q *Queue) tellReached() {
	if q.reached != nil && len(q.waiting) >= q.wanted {
		q.reached.Notify()
	}
}

// len returns the number of commands that wait. q.mu is held.
func (q *Queue) len() int { return len(q.waiting) + len(q.values.waiting) }

// Take removes and returns the next batch, within the bounds of a log entry. Its proposals cannot be
// cancelled any more. They are in order of arrival, but for large values: see lane.
func (q *Queue) Take() []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	value := q.values.next(len(q.waiting) > 0)
	var batch []*Proposal
	bytes, n := 0, 0
	for _, p := range value {
		bytes += len(p.Command)
	}
	for _, p := range q.waiting {
		if len(batch)+len(value) >= maxBatchCommands || len(batch)+len(value) > 0 && bytes+len(p.Command) > maxBatchBytes {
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
	return append(batch, value...)
}

// Yields reports whether only large values wait, and others have just passed them. The next command of
// a client that was just answered may then pass too.
func (q *Queue) Yields() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) == 0 && 0 < q.values.passed && q.values.passed < maxPassed
}

// Close makes the queue refuse further proposals with err, and fails those that wait with it.
func (q *Queue) Close(err error) {
	q.mu.Lock()
	q.closed = err
	left := append(q.waiting, q.values.waiting...)
	q.waiting, q.values = nil, lane{}
	q.mu.Unlock()
	for _, p := range left {
		if p.Claim() {
			p.Done(lease.Result{}, err)
		}
	}
}

// HasPriority reports whether a command may use the additional room of the queue: it keeps or frees
// what a client has.
func HasPriority(op lease.Op) bool {
	switch op {
	case lease.OpRenew, lease.OpRenewLease, lease.OpKeepAlive, lease.OpRelease, lease.OpRevokeLease, lease.OpEndWait,
		lease.OpResume, lease.OpDisconnect, lease.OpDetach, lease.OpOpenSession:
		return true
	}
	return false
}
