package locks

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// AcquireUntil acquires a lock, waiting in its queue until wait has elapsed or abortWait is closed. It returns when
// the lease holds the lock or can no longer get it, or with code WaitTimeout once the lease has been dequeued. This
// node renews an implicit lease during the wait.
//
// The deadline of ctx must be later than wait, to leave time for a Raft election. Canceling ctx signals that the
// caller has disconnected. The request is then withdrawn in the background, and the error is OutcomeUnknown even if
// the lock had been granted.
func (s *Service) AcquireUntil(ctx context.Context, c lease.Command, wait time.Duration,
	abortWait <-chan struct{}) (TimedResult, error) {
	return s.acquire(ctx, c, wait, abortWait, nil)
}

// acquire implements AcquireUntil. If first is not nil, the command has already been sent once, and acquire continues
// from that result.
func (s *Service) acquire(ctx context.Context, c lease.Command, wait time.Duration, abortWait <-chan struct{},
	first *firstAttempt) (TimedResult, error) {
	if err := s.checkAdmission(ctx, &c, first); err != nil {
		return TimedResult{}, err
	}
	c.Wait = wait > 0
	a := s.newAcquisition(&c, wait)
	a.abortWait, a.first = abortWait, first
	out, err := a.run(ctx)
	if callerDisconnected(ctx) && s.withdrawInBackground(a, a.withdrawalCommand(withdrawalOp(ctx)), c.TTL) {
		return TimedResult{}, errDisconnected(ctx)
	}
	if err == nil && out.Code == lease.OK && a.queued {
		out.Created = true // this request caused the grant, though its last command only observed it
	}
	return out, err
}

// ErrRetryableCancel is the cancellation cause for a caller that may only have lost its connection and may retry with
// the same lease. The caller's claim stays queued until the lease expires, as it would if this sidecar had crashed.
var ErrRetryableCancel = fmt.Errorf("connection was interrupted: %w", context.Canceled)

// WithRetryableCancel returns a context that is canceled with cause ErrRetryableCancel when ctx is done. The caller
// must eventually cancel ctx.
func WithRetryableCancel(ctx context.Context) context.Context {
	caller, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { cancel(ErrRetryableCancel) })
	return caller
}

// withdrawalOp returns the operation that withdraws the request of a disconnected caller.
func withdrawalOp(ctx context.Context) lease.Op {
	if errors.Is(context.Cause(ctx), ErrRetryableCancel) {
		return lease.OpDetach
	}
	return lease.OpDisconnect
}

// callerDisconnected reports whether ctx was canceled because the caller disconnected. An exceeded deadline does not
// count.
func callerDisconnected(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), context.Canceled)
}

// errDisconnected returns the error for a caller whose request is being withdrawn. A caller that has only half-closed
// its connection can still read it.
func errDisconnected(ctx context.Context) error {
	return &replica.Error{Code: replica.OutcomeUnknown, Detail: "client disconnected", Err: ctx.Err()}
}

// acquisition tracks a single request to acquire a lock.
type acquisition struct {
	service   *Service
	command   lease.Command
	key       replica.WatchKey
	deadline  time.Time       // when to stop waiting in the queue
	abortWait <-chan struct{} // closed to stop waiting early; may be nil
	lastID    commandID       // ID of the last acquire command sent
	queued    bool            // the request has been queued
	noWait    bool            // queued only to be dequeued; see useZeroWait
	first     *firstAttempt   // set if Start has already sent the command
}

// newAcquisition returns an acquisition for c that waits for at most wait, or indefinitely if wait is not positive.
func (s *Service) newAcquisition(c *lease.Command, wait time.Duration) *acquisition {
	if wait <= 0 {
		wait = unlimitedWait
	}
	return &acquisition{service: s, command: *c, key: replica.WatchKey{Space: c.Space, Name: c.Name, Lease: c.Lease},
		deadline: time.Now().Add(wait)}
}

// run sends the acquire command and resends it whenever the claim may have changed, until the result is final.
//
// If a resent command creates a new claim, then another request with the same lease has withdrawn the queued claim
// and reported that to its caller. This request's caller may be gone even though its connection is still open, so run
// withdraws the new claim as well.
func (a *acquisition) run(ctx context.Context) (TimedResult, error) {
	s := a.service
	for {
		cluster := a.lastID.cluster
		out, id, err := s.submit(ctx, submission{command: a.command, retryOverload: a.queued, first: a.first})
		a.first = nil
		if id != (commandID{}) {
			a.lastID = id
		}
		switch {
		case err == nil && out.Code != lease.OK && out.State == lease.Waiting:
			a.useZeroWait()
			continue
		case err == nil && a.queued && out.Created && id.cluster == cluster:
			out, err = a.withdraw(ctx, lease.OpDisconnect)
			out.Code = lease.WaitTimeout
			return out, a.unknownIfQueued(err)
		case err != nil || !out.isQueued():
			return out, a.unknownIfQueued(err)
		case !a.queued:
			a.queued = true
			l := newTrackedLease(&a.command, false, out.TTL, nil, s.describeRequest(&a.command, out))
			s.renewer.add(l)
			defer s.renewer.remove(l)
		}
		switch reason := a.awaitWake(ctx); reason {
		case wakeClaimChanged:
		case wakeDisconnected:
			return TimedResult{}, errDisconnected(ctx)
		default:
			return a.leaveQueue(ctx, reason)
		}
	}
}

// isQueued reports whether the lease is waiting in the queue.
func (o *TimedResult) isQueued() bool { return o.Code == lease.OK && o.State == lease.Waiting }

// leaveQueue dequeues the request of a caller that is still connected.
func (a *acquisition) leaveQueue(ctx context.Context, reason wakeReason) (TimedResult, error) {
	out, err := a.withdraw(ctx, lease.OpEndWait)
	switch {
	case err != nil:
	case out.isQueued(): // a later request from the caller owns the claim
		err = &replica.Error{Code: replica.OutcomeUnknown,
			Detail: "another request with this lease is queued or holds the lock; retry with the same lease ID"}
	case out.Code == lease.WaitTimeout && reason == wakeShutdown:
		return TimedResult{}, replica.NewDrainingError(nil)
	case out.Code == lease.WaitTimeout && a.noWait:
		out.Code = lease.LockHeld
	}
	return out, a.unknownIfQueued(err)
}

// useZeroWait makes the request enqueue and time out immediately. It is used when the caller does not want to wait
// but an earlier request with the same lease is still queued, perhaps from a sidecar that has crashed. The timeout
// dequeues both requests. If the new request were simply rejected, the lock could later be granted to the abandoned
// one.
func (a *acquisition) useZeroWait() { a.command.Wait, a.noWait, a.deadline = true, true, time.Now() }

// unknownIfQueued converts err to OutcomeUnknown if the request has been queued, because the lease may have been
// granted the lock since.
func (a *acquisition) unknownIfQueued(err error) error {
	if !a.queued {
		return err
	}
	return asOutcomeUnknown(err,
		"request was queued but its outcome is unknown; retry with the same lease ID")
}

// asOutcomeUnknown converts an error that implies the request had no effect into OutcomeUnknown. It is used when an
// earlier command of the same request has been applied.
func asOutcomeUnknown(err error, detail string) error {
	var replicaErr *replica.Error
	if !errors.As(err, &replicaErr) || replicaErr.Code == replica.OutcomeUnknown {
		return err
	}
	return &replica.Error{Code: replica.OutcomeUnknown, Detail: detail, Err: err}
}

// wakeReason is the reason why awaitWake returned.
type wakeReason int

const (
	wakeClaimChanged wakeReason = iota
	wakeTimeout
	wakeDisconnected
	wakeShutdown
)

// awaitWake blocks until the claim may have changed or the wait is over. It does not report what changed. To find
// out, the caller resends the acquire command, which goes through the log and takes up a grant with the full TTL.
func (a *acquisition) awaitWake(ctx context.Context) wakeReason {
	s := a.service
	waitCtx, cancel := context.WithDeadline(ctx, a.deadline)
	defer cancel()
	changed := s.awaitChange(waitCtx, replica.Watch{WatchKey: a.key, Standing: lease.Waiting}, Linearizable, a.abortWait)
	switch {
	case callerDisconnected(ctx): // first, because only a connected caller withdraws its earlier requests
		return wakeDisconnected
	case changed:
		return wakeClaimChanged
	case s.shutdownCtx.Err() != nil:
		return wakeShutdown
	}
	return wakeTimeout
}

// withdraw terminates the request with the given operation and returns the result.
func (a *acquisition) withdraw(ctx context.Context, op lease.Op) (TimedResult, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	out, _, err := a.service.submit(ctx, submission{command: a.withdrawalCommand(op), cancels: a.lastID})
	if err == nil && (out.Code == lease.NotHolder || out.Code == lease.LeaseEnded && out.Reason == lease.NotEnded) {
		out.Code = lease.WaitTimeout // the lease was never queued or is already dequeued
	}
	return out, err
}

// withdrawalCommand returns the command that terminates the request with op.
func (a *acquisition) withdrawalCommand(op lease.Op) lease.Command {
	return lease.Command{Op: op, Space: a.key.Space, Name: a.key.Name, Lease: a.key.Lease, Attempt: a.command.Attempt}
}

// withdrawInBackground starts withdrawing a request and reports whether there was anything to withdraw. If it returns
// true, the lock must not be reported to the caller as held. The withdrawal is retried until the lease is certain to
// have expired, so that other clients need not wait for the expiry when this sidecar recovers from a network failure.
func (s *Service) withdrawInBackground(a *acquisition, withdrawal lease.Command, ttl time.Duration) bool {
	if a.lastID == (commandID{}) {
		return false // nothing was applied
	}
	s.startWithdrawal(submission{command: withdrawal, cancels: a.lastID}, ttl)
	return true
}

// Withdraw undoes a successful acquire whose result cannot be delivered to the caller. c is the command that was
// passed to Start or AcquireUntil. Withdraw does not block.
func (s *Service) Withdraw(c lease.Command) {
	s.tagAttempt(&c)
	s.startWithdrawal(submission{command: s.newAcquisition(&c, 0).withdrawalCommand(lease.OpDisconnect)}, c.TTL)
}

func (s *Service) startWithdrawal(sub submission, ttl time.Duration) {
	s.start(s.ctx, sub, withdrawTimeout+ttl, func(TimedResult, commandID) {}, func(ctx context.Context, first *firstAttempt) {
		sub.first = first
		if _, _, err := s.submit(ctx, sub); err != nil {
			s.cfg.Log.Warn("failed to withdraw abandoned acquire; its lease will expire", "name", sub.command.Name,
				"err", err)
		}
	})
}
