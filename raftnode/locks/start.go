package locks

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Start begins a command about a lock and returns at once. It is Do, or Acquire without a wait, for
// a caller with many commands under way: a command that succeeds at its first try needs no
// goroutine. done gets the outcome. It is called once, perhaps before Start returns, and must not
// block. A cancelled ctx means that the caller has disconnected.
func (s *Service) Start(ctx context.Context, c lease.Command, done func(Outcome, error)) {
	s.markAttempt(&c)
	s.start(ctx, submission{command: c}, startTimeout, func(out Outcome, _ identity) { done(out, nil) },
		func(ctx context.Context, b *begun) {
			if c.Op == lease.OpAcquire {
				done(s.acquire(ctx, c, 0, nil, b))
			} else {
				done(s.do(ctx, c, b))
			}
		})
}

// StartHold is Hold for a lock, and returns at once like Start. changed is called when the state of
// the hold may have changed, perhaps before done. Neither function may block or call the hold.
func (s *Service) StartHold(ctx context.Context, c lease.Command, wait time.Duration, changed func(),
	done func(Hold, Outcome, error)) {
	s.markAttempt(&c)
	c.Hold, c.Wait = true, wait != 0
	s.start(ctx, submission{command: c}, startTimeout, func(out Outcome, id identity) {
		if out.Code != lease.OK {
			done(nil, out, nil)
			return
		}
		a := s.acquisitionOf(&c, wait)
		a.last = id
		done(s.newHold(a, &out, changed), out, nil)
	}, func(ctx context.Context, b *begun) {
		if h, out, err := s.hold(ctx, c, wait, changed, b); h != nil {
			done(h, out, nil)
		} else {
			done(nil, out, err)
		}
	})
}

// begun is a command that was sent once, and what came of it.
type begun struct {
	id     identity
	sent   time.Duration // by the boot clock
	result lease.Result
	err    error
}

// started is a command whose caller does not wait for it.
type started struct {
	begun
	service  *Service
	ctx      context.Context
	sub      submission
	proposal replica.Proposal
	timeout  *time.Timer
	deadline time.Time // for resume
	answered atomic.Bool
	resigned func() // see beforeSubmit
	settled  func(Outcome, identity)
	resume   func(context.Context, *begun)
}

// start sends a command once. It passes the outcome to settled if there is nothing more to do.
// Otherwise it calls resume in a goroutine, which continues with what the first try came to. That is
// nil if nothing was sent. The context of resume ends after within.
func (s *Service) start(ctx context.Context, sub submission, within time.Duration, settled func(Outcome, identity),
	resume func(context.Context, *begun)) {
	f := &started{service: s, ctx: ctx, sub: sub, settled: settled, resume: resume, deadline: time.Now().Add(within),
		resigned: s.beforeSubmit(&sub.command, s.cfg.Boot())}
	mayEnter := sub.command.Op != lease.OpAcquire || !s.draining.Load()
	if !mayEnter || s.cfg.Group.Admit() != nil || !f.send() {
		f.resigned()
		f.proceed(nil)
	}
}

// send sends the command, unless that needs a session or a Raft leader first.
func (f *started) send() bool {
	s := f.service
	id, open := s.session.tryBegin()
	if !open {
		return false
	}
	f.sub.identify(id)
	f.begun = begun{id: id, sent: s.cfg.Boot()}
	f.proposal.Command = encode(&f.sub.command)
	f.proposal.Done = f.answer
	f.timeout = time.AfterFunc(startTimeout, func() {
		f.answer(lease.Result{}, f.proposal.Abandon(context.DeadlineExceeded))
	})
	if s.cfg.Group.Propose(id.cluster, &f.proposal, replica.RankOf(&f.sub.command)) != nil {
		f.timeout.Stop()
		s.session.end(id)
		return false
	}
	return true
}

// answer takes the result of the first try. Later calls have no effect.
func (f *started) answer(res lease.Result, err error) {
	if f.answered.Swap(true) {
		return
	}
	f.timeout.Stop()
	f.resigned()
	f.result, f.err = res, err
	s := f.service
	if err == nil && !f.needsMore() {
		if out := s.outcome(res, f.sent); !out.late() {
			s.session.end(f.id)
			f.settled(out, f.id)
			return
		}
	}
	f.proceed(&f.begun)
}

// needsMore reports whether a result is not for the caller, or the caller of an acquire is gone.
func (f *started) needsMore() bool {
	switch f.result.Code {
	case lease.UnknownSession, lease.StaleCommand:
		return true
	}
	return f.sub.command.Op == lease.OpAcquire &&
		(f.result.Code != lease.OK && f.result.Standing == lease.Waiting || disconnected(f.ctx))
}

// proceed calls resume in a goroutine. If the node is closing, resume fails soon, and needs none.
func (f *started) proceed(b *begun) {
	run := func() {
		ctx, cancel := context.WithDeadline(f.ctx, f.deadline)
		defer cancel()
		f.resume(ctx, b)
	}
	if !f.service.cfg.Go(run) {
		run()
	}
}
