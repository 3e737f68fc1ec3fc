package locks

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// AcquireUntil acquires a lock, and waits in the queue for up to wait, or until over is closed. It returns when
// the lease holds the lock or can no longer get it, or with code WaitTimeout after the lease has left the queue.
// While it waits, this node renews an implicit lease.
//
// The deadline of ctx must be later than wait, to allow for a missing Raft leader. A cancelled ctx
// means that the caller has disconnected. The attempt is then withdrawn in the background, and the
// error is OutcomeUnknown even if the lock had been granted.
func (s *Service) AcquireUntil(ctx context.Context, c lease.Command, wait time.Duration,
	over <-chan struct{}) (Outcome, error) {
	return s.acquire(ctx, c, wait, over, nil)
}

// acquire is AcquireUntil, and continues with the first try of the command, if b is not nil.
func (s *Service) acquire(ctx context.Context, c lease.Command, wait time.Duration, over <-chan struct{},
	b *begun) (Outcome, error) {
	if err := s.admit(ctx, &c, b); err != nil {
		return Outcome{}, err
	}
	c.Wait = wait > 0
	a := s.acquisitionOf(&c, wait)
	a.over, a.begun = over, b
	out, err := a.run(ctx)
	if disconnected(ctx) && s.withdrawInBackground(a, a.ending(endingOp(ctx)), c.TTL) {
		return Outcome{}, errDisconnected(ctx)
	}
	if err == nil && out.Code == lease.OK && a.queued {
		out.Created = true // this request made the grant, although its last command only found it
	}
	return out, err
}

// ErrCutOff is the cause of a cancelled context if the caller may repeat its request with the same lease,
// because perhaps only its connection has ended. Its place in the queue stays as after a crash of this
// sidecar: until the lease expires.
var ErrCutOff = fmt.Errorf("the connection was cut: %w", context.Canceled)

// CutOff returns the context of a caller that ends with ErrCutOff. It is cancelled with ctx, which must be
// cancelled in the end.
func CutOff(ctx context.Context) context.Context {
	caller, cut := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { cut(ErrCutOff) })
	return caller
}

// endingOp returns the operation that ends the attempt of a caller that has disconnected.
func endingOp(ctx context.Context) lease.Op {
	if errors.Is(context.Cause(ctx), ErrCutOff) {
		return lease.OpDetach
	}
	return lease.OpDisconnect
}

// disconnected reports whether the caller has disconnected. A deadline that has passed does not
// count.
func disconnected(ctx context.Context) bool { return errors.Is(context.Cause(ctx), context.Canceled) }

// errDisconnected returns the error for a caller whose attempt is being withdrawn. A caller that
// has closed only its sending side can still read it.
func errDisconnected(ctx context.Context) error {
	return &replica.Error{Code: replica.OutcomeUnknown, Detail: "the caller hung up", Err: ctx.Err()}
}

// acquisition is one attempt of one caller to acquire a lock.
type acquisition struct {
	service *Service
	command lease.Command
	key     replica.Key
	until   time.Time       // when it leaves the queue
	over    <-chan struct{} // closed when it leaves the queue before that; may be nil
	last    identity        // of the last acquire sent
	queued  bool            // it has been in the queue
	noWait  bool            // it waits only to leave the queue: see waitBriefly
	begun   *begun          // the first try, if Start made it
}

// acquisitionOf returns the attempt of a command that waits for up to wait, or without a limit if
// that is not positive.
func (s *Service) acquisitionOf(c *lease.Command, wait time.Duration) *acquisition {
	if wait <= 0 {
		wait = noLimit
	}
	return &acquisition{service: s, command: *c, key: replica.Key{Space: c.Space, Name: c.Name, Lease: c.Lease},
		until: time.Now().Add(wait)}
}

// run sends the acquire, and repeats it whenever the place may have changed, until there is a
// result.
//
// If a repeated acquire makes a new place, another request with this lease has given up the place
// in the queue, and its caller was told so. The caller of this one may be gone, although its
// connection is still open. So run gives up the new place, too.
func (a *acquisition) run(ctx context.Context) (Outcome, error) {
	s := a.service
	for {
		cluster := a.last.cluster
		out, id, err := s.submit(ctx, submission{command: a.command, retryOverload: a.queued, begun: a.begun})
		a.begun = nil
		if id != (identity{}) {
			a.last = id
		}
		switch {
		case err == nil && out.Code != lease.OK && out.Standing == lease.Waiting:
			a.waitBriefly()
			continue
		case err == nil && a.queued && out.Created && id.cluster == cluster:
			out, err = a.end(ctx, lease.OpDisconnect)
			out.Code = lease.WaitTimeout
			return out, a.unknownIfQueued(err)
		case err != nil || !out.isQueued():
			return out, a.unknownIfQueued(err)
		case !a.queued:
			a.queued = true
			l := newRenewedLease(&a.command, false, out.TTL, nil, s.describeRequest(&a.command, out))
			s.renewer.add(l)
			defer s.renewer.remove(l)
		}
		switch why := a.await(ctx); why {
		case placeChanged:
		case callerGone:
			return Outcome{}, errDisconnected(ctx)
		default:
			return a.leaveQueue(ctx, why)
		}
	}
}

// isQueued reports whether the lease waits in the queue.
func (o *Outcome) isQueued() bool { return o.Code == lease.OK && o.Standing == lease.Waiting }

// leaveQueue ends the wait of a caller that is still connected.
func (a *acquisition) leaveQueue(ctx context.Context, why wakeReason) (Outcome, error) {
	out, err := a.end(ctx, lease.OpEndWait)
	switch {
	case err != nil:
	case out.isQueued(): // the place belongs to a later attempt of the caller
		err = &replica.Error{Code: replica.OutcomeUnknown,
			Detail: "another request with this lease waits or holds; repeat this one with the same lease"}
	case out.Code == lease.WaitTimeout && why == sidecarStops:
		return Outcome{}, replica.NewDrainingError(nil)
	case out.Code == lease.WaitTimeout && a.noWait:
		out.Code = lease.LockHeld
	}
	return out, a.unknownIfQueued(err)
}

// waitBriefly changes the attempt to wait for no time at all. It is for a caller that does not want
// to wait, while an earlier attempt with the same lease is in the queue. The earlier attempt may
// come from a sidecar that has crashed. The end of the wait removes both attempts from the queue.
// If the new attempt were only refused, the lock could be granted to the earlier attempt, which
// nobody uses.
func (a *acquisition) waitBriefly() { a.command.Wait, a.noWait, a.until = true, true, time.Now() }

// unknownIfQueued is asUnknown if the request has been in the queue: the lease may hold the lock by
// now.
func (a *acquisition) unknownIfQueued(err error) error {
	if !a.queued {
		return err
	}
	return asUnknown(err,
		"the request stood in line, and what became of it could not be learnt; repeat it with the same lease")
}

// asUnknown turns an error that says "nothing happened" into OutcomeUnknown, because an earlier
// command of the same request was applied.
func asUnknown(err error, detail string) error {
	var made *replica.Error
	if !errors.As(err, &made) || made.Code == replica.OutcomeUnknown {
		return err
	}
	return &replica.Error{Code: replica.OutcomeUnknown, Detail: detail, Err: err}
}

// wakeReason is why await returned.
type wakeReason int

const (
	placeChanged wakeReason = iota
	waitTimedOut
	callerGone
	sidecarStops
)

// await waits until the place may have changed. It does not learn what has changed. The caller
// sends the acquire again, which goes through the log and claims a grant with the full TTL.
func (a *acquisition) await(ctx context.Context) wakeReason {
	s := a.service
	waiting, cancel := context.WithDeadline(ctx, a.until)
	defer cancel()
	changed := s.awaitChange(waiting, replica.Watch{Key: a.key, Standing: lease.Waiting}, Linearizable, a.over)
	switch {
	case disconnected(ctx): // checked first: only a caller that is still connected gives up its earlier attempts
		return callerGone
	case changed:
		return placeChanged
	case s.ending.Err() != nil:
		return sidecarStops
	}
	return waitTimedOut
}

// end ends the attempt by one of the operations for that, and returns the result.
func (a *acquisition) end(ctx context.Context, op lease.Op) (Outcome, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	out, _, err := a.service.submit(ctx, submission{command: a.ending(op), cancels: a.last})
	if err == nil && (out.Code == lease.NotHolder || out.Code == lease.LeaseEnded && out.Reason == lease.NotEnded) {
		out.Code = lease.WaitTimeout // the lease never got into the queue, or has left it before
	}
	return out, err
}

// ending returns the command that ends the attempt.
func (a *acquisition) ending(op lease.Op) lease.Command {
	return lease.Command{Op: op, Space: a.key.Space, Name: a.key.Name, Lease: a.key.Lease, Attempt: a.command.Attempt}
}

// withdrawInBackground withdraws an attempt in the background and reports whether it does. If so,
// the caller must not be told that it holds the lock. The withdrawal is retried until the lease
// must have expired. So after a network failure of this sidecar, other clients need not wait until
// the lease expires.
func (s *Service) withdrawInBackground(a *acquisition, withdrawal lease.Command, ttl time.Duration) bool {
	if a.last == (identity{}) {
		return false // nothing was applied
	}
	s.startWithdrawal(submission{command: withdrawal, cancels: a.last}, ttl)
	return true
}

// Withdraw withdraws an acquire that has succeeded, because its caller will never be told. c is the
// command that was passed to Start or AcquireUntil. Withdraw returns at once.
func (s *Service) Withdraw(c lease.Command) {
	s.markAttempt(&c)
	s.startWithdrawal(submission{command: s.acquisitionOf(&c, 0).ending(lease.OpDisconnect)}, c.TTL)
}

func (s *Service) startWithdrawal(sub submission, ttl time.Duration) {
	s.start(s.ctx, sub, withdrawTimeout+ttl, func(Outcome, identity) {}, func(ctx context.Context, b *begun) {
		sub.begun = b
		if _, _, err := s.submit(ctx, sub); err != nil {
			s.cfg.Log.Warn("withdrawing an abandoned acquire failed; its lease will expire", "name", sub.command.Name,
				"err", err)
		}
	})
}
