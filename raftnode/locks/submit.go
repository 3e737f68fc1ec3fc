package locks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Do submits a command to the Raft log and returns its result. It retries until ctx is done while there is no Raft
// leader, or when the lease could have expired before the response arrived. Retries are idempotent: the command takes
// effect at most once.
//
// Errors are of type *replica.Error. If the Code is OutcomeUnknown, the command may have been applied; any other code
// means that it had no effect. Canceling ctx signals that the caller has disconnected. A campaign is then withdrawn
// in the background, and the error is OutcomeUnknown.
func (s *Service) Do(ctx context.Context, c lease.Command) (TimedResult, error) {
	return s.do(ctx, c, nil)
}

// do implements Do. If first is not nil, the command has already been sent once, and do continues from that result.
func (s *Service) do(ctx context.Context, c lease.Command, first *firstAttempt) (TimedResult, error) {
	if err := s.checkAdmission(ctx, &c, first); err != nil {
		return TimedResult{}, err
	}
	out, id, err := s.submit(ctx, submission{command: c, first: first})
	if c.Op == lease.OpAcquire && callerDisconnected(ctx) { // the caller would never learn that it is a candidate
		a := s.newAcquisition(&c, 0)
		a.lastID = id
		if s.withdrawInBackground(a, a.withdrawalCommand(lease.OpDisconnect), c.TTL) {
			return TimedResult{}, errDisconnected(ctx)
		}
	}
	return out, err
}

// submission is a command to submit, together with its options.
type submission struct {
	command       lease.Command
	cancels       commandID     // earlier command that must not be applied after this one
	retryOverload bool          // retry while the proposal queue is full; for existing claims
	first         *firstAttempt // set if the command has already been sent
}

// setID sets the ID that the command is sent with next.
func (sub *submission) setID(id commandID) {
	sub.command.CommandID, sub.command.CancelSeq = id.CommandID, 0
	if old := sub.cancels; old.Session == id.Session && old.cluster == id.cluster {
		sub.command.CancelSeq = old.Seq
	}
}

// submit retries a command until it has a result or ctx is done. It also returns the ID that the command was last
// sent with, which is zero if the command is known not to have been applied.
func (s *Service) submit(ctx context.Context, sub submission) (TimedResult, commandID, error) {
	c := &sub.command
	var id commandID
	sent := s.cfg.BootTime()
	if sub.first != nil {
		sent = sub.first.sent
	}
	defer s.beforeSubmit(c, sent)()
	r := retrier{service: s, retryOverload: sub.retryOverload || replica.HasPriority(c.Op), first: sub.first}
	for {
		next, err := r.nextID(ctx)
		if err != nil {
			return TimedResult{}, r.idIfMaybeApplied(id), r.callerError(err)
		}
		id = next
		sub.setID(id)
		res, err := r.run(ctx, id.cluster, c)
		s.session.complete(id)
		switch {
		case err != nil:
			return TimedResult{}, r.idIfMaybeApplied(id), err
		case res.Code == lease.UnknownSession:
			s.session.invalidate(id)
			if !r.maybeApplied {
				continue
			}
			// The command may have been applied while the session was alive.
			return TimedResult{}, id, r.outcomeUnknownError(errors.New("session expired"))
		case res.Code == lease.StaleCommand:
			return TimedResult{}, id, r.outcomeUnknownError(errors.New("result is no longer cached"))
		}
		out := s.newTimedResult(res, sent)
		if out.arrivedLate() { // resending renews the lease and returns its new remaining time
			sent = s.cfg.BootTime()
			r.maybeApplied, r.lastErr = true, errLateResponse
			continue
		}
		s.cfg.Elections.afterSubmit(c, &out, s.cfg.BootTime, s.watchLeadership)
		return out, id, nil
	}
}

// errLateResponse is the reason for retrying a command whose response arrived too late to be relied on.
var errLateResponse = errors.New("lease may have expired before the response arrived")

// retrier holds the retry state of one command or query.
type retrier struct {
	service       *Service
	retryOverload bool
	maybeApplied  bool  // the command may have been applied
	lastErr       error // error of the last attempt
	first         *firstAttempt
}

// nextID returns the ID to send the command with.
func (r *retrier) nextID(ctx context.Context) (commandID, error) {
	if r.first != nil {
		return r.first.id, nil
	}
	return r.service.session.nextID(ctx, r.service.openSession)
}

// propose sends the command once. If Start has already sent it, propose returns that result instead.
func (r *retrier) propose(ctx context.Context, cluster string, c *lease.Command) (lease.Result, error) {
	if first := r.first; first != nil {
		r.first = nil
		return first.result, first.err
	}
	p := replica.Proposal{Command: encodeCommand(c)}
	return p.Await(ctx, func(p *replica.Proposal) error {
		return r.service.cfg.State.Propose(cluster, p, replica.QueueOptionsFor(c))
	})
}

func encodeCommand(c *lease.Command) []byte { return lease.Append(make([]byte, 0, 192), c) }

// run sends the command to the given cluster, and no other, retrying until it gets a result or has to give up.
func (r *retrier) run(ctx context.Context, cluster string, c *lease.Command) (lease.Result, error) {
	s := r.service
	for {
		changed := s.cfg.State.LeaderChanged()
		res, err := r.propose(ctx, cluster, c)
		if err == nil {
			return res, nil
		}
		if !errors.Is(err, replica.ErrNotApplied) {
			r.maybeApplied = true
		}
		if ctx.Err() != nil {
			return lease.Result{}, r.callerError(ctx.Err())
		}
		if errors.Is(err, replica.ErrQueueFull) && !r.retryOverload {
			return lease.Result{}, r.callerError(err)
		}
		r.lastErr = err
		if err := replica.AwaitRetry(ctx, s.ctx, changed); err != nil {
			return lease.Result{}, r.callerError(err)
		}
	}
}

// idIfMaybeApplied returns id, or the zero ID if the command is known not to have been applied.
func (r *retrier) idIfMaybeApplied(id commandID) commandID {
	if !r.maybeApplied {
		return commandID{}
	}
	return id
}

// callerError converts err, which stopped the retries, into the error for the caller.
func (r *retrier) callerError(err error) error {
	var replicaErr *replica.Error
	switch {
	case r.maybeApplied: // even if no session could be opened for the retry
		return r.outcomeUnknownError(err)
	case errors.As(err, &replicaErr):
		return replicaErr
	case errors.Is(err, replica.ErrClosing):
		return replica.NewDrainingError(err)
	case errors.Is(err, replica.ErrQueueFull):
		return &replica.Error{Code: replica.Overloaded,
			Detail: "too many requests are waiting to be written to the Raft log; retry shortly", Err: err}
	case errors.Is(r.lastErr, replica.ErrNoQuorum):
		return &replica.Error{Code: replica.NoQuorum,
			Detail: "the Raft leader cannot reach a quorum of voters; see GET /v1/cluster", Err: r.lastErr}
	}
	return &replica.Error{Code: replica.NoLeader, Detail: "no Raft leader could be reached in time; see GET /v1/cluster",
		Err: errors.Join(err, r.lastErr)}
}

func (r *retrier) outcomeUnknownError(err error) error {
	return &replica.Error{Code: replica.OutcomeUnknown,
		Detail: "the command may or may not have been applied; retry with the same lease ID",
		Err:    errors.Join(err, r.lastErr)}
}

// openSession opens a deduplication session for this sidecar and returns the cluster that it belongs to. If the
// response is lost, the next call gets the same session. Otherwise, repeated lost responses could evict the sessions
// of other sidecars.
func (s *Service) openSession(ctx context.Context) (cluster string, id lease.SessionID, err error) {
	r := retrier{service: s, retryOverload: true}
	cluster = s.cfg.State.Cluster()
	for s.session.nonce == 0 {
		s.session.nonce = rand.Uint64()
	}
	res, err := r.run(ctx, cluster, &lease.Command{Op: lease.OpOpenSession, Node: s.cfg.Name,
		Nonce: s.session.nonce})
	if err != nil {
		var replicaErr *replica.Error
		if errors.As(err, &replicaErr) && replicaErr.Code == replica.OutcomeUnknown {
			return "", 0, &replica.Error{Code: replica.NoLeader, Detail: "no Raft leader responded in time; see GET /v1/cluster",
				Err: err}
		}
		return "", 0, err
	}
	if res.Code == lease.UnknownSession { // this node has joined another cluster
		return s.openSession(ctx)
	}
	if res.Code != lease.OK || res.Session == 0 {
		return "", 0, &replica.Error{Code: replica.NotReady, Detail: "the Raft leader rejected the request to open a session",
			Err: fmt.Errorf("code %s", res.Code)}
	}
	return cluster, res.Session, nil
}

// TimedResult is the result of a command together with how long the caller may rely on it.
type TimedResult struct {
	lease.Result
	// ValidFor is how long the lease is guaranteed to remain valid. It is the lease's remaining time when the command
	// was applied, minus the time since the command was first sent, minus a safety margin. It is zero if the result
	// has no live lease.
	ValidFor time.Duration

	// These fields are in boot time.
	sent         time.Duration // when the command was first sent
	safeDeadline time.Duration // 0 if there is none
}

// newTimedResult combines a result with the time at which this sidecar first sent the command.
func (s *Service) newTimedResult(res lease.Result, sent time.Duration) TimedResult {
	out := TimedResult{Result: res, sent: sent, safeDeadline: safeUntil(res.Remaining, res.TTL, sent)}
	if out.safeDeadline != 0 {
		out.ValidFor = s.validFor(out.safeDeadline)
	}
	return out
}

// arrivedLate reports whether the result shows a live lease but arrived after the lease could have expired. Another
// lease may hold its resources by now, so they must not be reported to the caller as held.
//
// The result for an explicit lease that had no safe time left when it acquired the resource is not considered late,
// because retrying the acquire would not renew it.
func (r *TimedResult) arrivedLate() bool {
	return r.Code == lease.OK && r.State != lease.Waiting && r.safeDeadline > r.sent && r.ValidFor == 0
}

// ValidForAt returns how long the lease is guaranteed to remain valid as of now, which is in boot time.
func (r *TimedResult) ValidForAt(now time.Duration) time.Duration {
	if r.safeDeadline == 0 {
		return r.ValidFor
	}
	return max(0, r.safeDeadline-now)
}

// validFor returns the time remaining until a safe deadline.
func (s *Service) validFor(until time.Duration) time.Duration { return max(0, until-s.cfg.BootTime()) }

// safeUntil returns the safe deadline of a lease in boot time, or 0 if the lease is not alive. remaining is the
// lease's remaining time when the command was applied. That happened after the command was sent, so counting from
// sent is conservative.
func safeUntil(remaining, ttl, sent time.Duration) time.Duration {
	if remaining <= 0 {
		return 0
	}
	return sent + remaining - safetyMargin(ttl)
}

// safetyMargin returns the time subtracted from a lease's validity to allow for rounding, scheduling delays and clock
// drift.
func safetyMargin(ttl time.Duration) time.Duration { return max(5*time.Millisecond, ttl/500) }
