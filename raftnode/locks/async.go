package locks

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Start is the asynchronous form of Do, or of AcquireUntil without a wait, for commands on locks. It suits callers
// with many commands in flight, because a command that succeeds on its first attempt needs no goroutine. done
// receives the result. It is called exactly once, possibly before Start returns, and must not block. Canceling ctx
// signals that the caller has disconnected.
func (s *Service) Start(ctx context.Context, c lease.Command, done func(TimedResult, error)) {
	s.tagAttempt(&c)
	s.start(ctx, submission{command: c}, startTimeout, func(out TimedResult, _ commandID) { done(out, nil) },
		func(ctx context.Context, first *firstAttempt) {
			if c.Op == lease.OpAcquire {
				done(s.acquire(ctx, c, 0, nil, first))
			} else {
				done(s.do(ctx, c, first))
			}
		})
}

// StartHold is the asynchronous form of Hold for locks; see Start. changed is called when the state of the hold may
// have changed, possibly before done. Neither callback may block or call methods of the hold.
func (s *Service) StartHold(ctx context.Context, c lease.Command, wait time.Duration, changed func(),
	done func(Hold, TimedResult, error)) {
	s.tagAttempt(&c)
	c.Hold, c.Wait = true, wait != 0
	s.start(ctx, submission{command: c}, startTimeout, func(out TimedResult, id commandID) {
		if out.Code != lease.OK {
			done(nil, out, nil)
			return
		}
		a := s.newAcquisition(&c, wait)
		a.lastID = id
		done(s.newHold(a, &out, changed), out, nil)
	}, func(ctx context.Context, first *firstAttempt) {
		if h, out, err := s.hold(ctx, c, wait, changed, first); h != nil {
			done(h, out, nil)
		} else {
			done(nil, out, err)
		}
	})
}

// firstAttempt records the result of sending a command for the first time.
type firstAttempt struct {
	id     commandID
	sent   time.Duration // in boot time
	result lease.Result
	err    error
}

// asyncProposal is an in-flight command whose caller is not blocked on it.
type asyncProposal struct {
	firstAttempt
	service      *Service
	ctx          context.Context
	sub          submission
	proposal     replica.Proposal
	timeout      *time.Timer
	deadline     time.Time // deadline of slowPath
	finished     atomic.Bool
	finishResign func() // see beforeSubmit
	onComplete   func(TimedResult, commandID)
	slowPath     func(context.Context, *firstAttempt)
}

// start sends a command once and passes the result to onComplete if it is final. Otherwise it runs slowPath in a new
// goroutine and passes it the result of the first attempt, or nil if the command was never sent. The context of
// slowPath expires timeout after the call to start.
func (s *Service) start(ctx context.Context, sub submission, timeout time.Duration, onComplete func(TimedResult, commandID),
	slowPath func(context.Context, *firstAttempt)) {
	p := &asyncProposal{service: s, ctx: ctx, sub: sub, onComplete: onComplete, slowPath: slowPath, deadline: time.Now().Add(timeout),
		finishResign: s.beforeSubmit(&sub.command, s.cfg.BootTime())}
	admitted := sub.command.Op != lease.OpAcquire || !s.draining.Load()
	if !admitted || s.cfg.State.Admit() != nil || !p.send() {
		p.finishResign()
		p.runSlowPath(nil)
	}
}

// send proposes the command. It returns false if that requires opening a session or waiting for a Raft leader first.
func (p *asyncProposal) send() bool {
	s := p.service
	id, open := s.session.tryNextID()
	if !open {
		return false
	}
	p.sub.setID(id)
	p.firstAttempt = firstAttempt{id: id, sent: s.cfg.BootTime()}
	p.proposal.Command = encodeCommand(&p.sub.command)
	p.proposal.Done = p.onResult
	p.timeout = time.AfterFunc(startTimeout, func() {
		p.onResult(lease.Result{}, p.proposal.Abandon(context.DeadlineExceeded))
	})
	if s.cfg.State.Propose(id.cluster, &p.proposal, replica.QueueOptionsFor(&p.sub.command)) != nil {
		p.timeout.Stop()
		s.session.complete(id)
		return false
	}
	return true
}

// onResult handles the result of the first attempt. Only the first call has an effect.
func (p *asyncProposal) onResult(res lease.Result, err error) {
	if p.finished.Swap(true) {
		return
	}
	p.timeout.Stop()
	p.finishResign()
	p.result, p.err = res, err
	s := p.service
	if err == nil && !p.needsSlowPath() {
		if out := s.newTimedResult(res, p.sent); !out.arrivedLate() {
			s.session.complete(p.id)
			p.onComplete(out, p.id)
			return
		}
	}
	p.runSlowPath(&p.firstAttempt)
}

// needsSlowPath reports whether the result needs further handling before it can be returned, or the caller of an
// acquire has disconnected.
func (p *asyncProposal) needsSlowPath() bool {
	switch p.result.Code {
	case lease.UnknownSession, lease.StaleCommand:
		return true
	}
	return p.sub.command.Op == lease.OpAcquire &&
		(p.result.Code != lease.OK && p.result.State == lease.Waiting || callerDisconnected(p.ctx))
}

// runSlowPath calls slowPath in a new goroutine. If the node is closing, slowPath fails quickly and is called inline.
func (p *asyncProposal) runSlowPath(first *firstAttempt) {
	run := func() {
		ctx, cancel := context.WithDeadline(p.ctx, p.deadline)
		defer cancel()
		p.slowPath(ctx, first)
	}
	if !p.service.cfg.Go(run) {
		run()
	}
}
