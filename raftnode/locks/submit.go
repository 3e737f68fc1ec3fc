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

// Do sends one command through the log and returns its result. It retries until ctx ends: if there
// is no Raft leader, and if the lease could have expired before the answer arrived. The command
// takes effect once, however often it is sent.
//
// An error is a *replica.Error. If its Code is OutcomeUnknown, the command may have been applied.
// Otherwise nothing happened. A cancelled ctx means that the caller has disconnected. A campaign is
// then withdrawn in the background, and the error is OutcomeUnknown.
func (s *Service) Do(ctx context.Context, c lease.Command) (Outcome, error) {
	return s.do(ctx, c, nil)
}

// do is Do, and continues with the first try of the command, if b is not nil.
func (s *Service) do(ctx context.Context, c lease.Command, b *begun) (Outcome, error) {
	if err := s.admit(ctx, &c, b); err != nil {
		return Outcome{}, err
	}
	out, id, err := s.submit(ctx, submission{command: c, begun: b})
	if c.Op == lease.OpAcquire && disconnected(ctx) { // the caller would not learn of its candidacy
		a := s.acquisitionOf(&c, 0)
		a.last = id
		if s.withdrawInBackground(a, a.ending(lease.OpDisconnect), c.TTL) {
			return Outcome{}, errDisconnected(ctx)
		}
	}
	return out, err
}

// submission is one command for the log.
type submission struct {
	command       lease.Command
	cancels       identity // of an earlier command, which must not be applied after this one
	retryOverload bool     // for a client that already has a place: retry while the queue is full
	begun         *begun   // the first try, if it was made already
}

// identify sets the identity with which the command is sent next.
func (sub *submission) identify(id identity) {
	sub.command.Identity, sub.command.Cancel = id.Identity, 0
	if old := sub.cancels; old.Session == id.Session && old.cluster == id.cluster {
		sub.command.Cancel = old.Seq
	}
}

// submit retries a command until it has a result or ctx ends. It also returns the identity with
// which the command was last sent; zero if it is certain that the command was not applied.
func (s *Service) submit(ctx context.Context, sub submission) (Outcome, identity, error) {
	c := &sub.command
	var id identity
	sent := s.cfg.Boot()
	if sub.begun != nil {
		sent = sub.begun.sent
	}
	defer s.beforeSubmit(c, sent)()
	t := try{service: s, retryOverload: sub.retryOverload || replica.HasPriority(c.Op), begun: sub.begun}
	for {
		next, err := t.begin(ctx)
		if err != nil {
			return Outcome{}, t.lastSent(id), t.failed(err)
		}
		id = next
		sub.identify(id)
		res, err := t.run(ctx, id.cluster, c)
		s.session.end(id)
		switch {
		case err != nil:
			return Outcome{}, t.lastSent(id), err
		case res.Code == lease.UnknownSession:
			s.session.lost(id)
			if !t.maybeApplied {
				continue
			}
			// The command may have been applied while the session was alive.
			return Outcome{}, id, t.unknown(errors.New("the session ended"))
		case res.Code == lease.StaleCommand:
			return Outcome{}, id, t.unknown(errors.New("the answer has been forgotten"))
		}
		out := s.outcome(res, sent)
		if out.late() { // sending it again renews the lease, and returns the time that is left then
			sent = s.cfg.Boot()
			t.maybeApplied, t.last = true, errLate
			continue
		}
		s.cfg.Leaderships.afterSubmit(c, &out, s.cfg.Boot, s.watchLeadership)
		return out, id, nil
	}
}

// errLate is the reason for repeating a command that has been answered.
var errLate = errors.New("the answer came when the lease could have expired")

// try sends one command until it has a result.
type try struct {
	service       *Service
	retryOverload bool
	maybeApplied  bool  // the command may have been applied
	last          error // of the last time that it was sent
	begun         *begun
}

// begin returns the identity with which to send the command.
func (t *try) begin(ctx context.Context) (identity, error) {
	if t.begun != nil {
		return t.begun.id, nil
	}
	return t.service.session.begin(ctx, t.service.openSession)
}

// propose sends the command once. If it was sent already, propose returns what came of that.
func (t *try) propose(ctx context.Context, cluster string, c *lease.Command) (lease.Result, error) {
	if b := t.begun; b != nil {
		t.begun = nil
		return b.result, b.err
	}
	p := replica.Proposal{Command: encode(c)}
	return p.Await(ctx, func(p *replica.Proposal) error {
		return t.service.cfg.Group.Propose(cluster, p, replica.RankOf(c))
	})
}

func encode(c *lease.Command) []byte { return lease.Append(make([]byte, 0, 192), c) }

// run sends the command only to the given cluster.
func (t *try) run(ctx context.Context, cluster string, c *lease.Command) (lease.Result, error) {
	s := t.service
	for {
		changed := s.cfg.Group.LeaderChanged()
		res, err := t.propose(ctx, cluster, c)
		if err == nil {
			return res, nil
		}
		if !errors.Is(err, replica.ErrNotApplied) {
			t.maybeApplied = true
		}
		if ctx.Err() != nil {
			return lease.Result{}, t.failed(ctx.Err())
		}
		if errors.Is(err, replica.ErrQueueFull) && !t.retryOverload {
			return lease.Result{}, t.failed(err)
		}
		t.last = err
		if err := replica.AwaitRetry(ctx, s.ctx, changed); err != nil {
			return lease.Result{}, t.failed(err)
		}
	}
}

// lastSent returns id, or the zero identity if it is certain that the command was not applied.
func (t *try) lastSent(id identity) identity {
	if !t.maybeApplied {
		return identity{}
	}
	return id
}

// failed returns the error for the caller. err ended the try.
func (t *try) failed(err error) error {
	var made *replica.Error
	switch {
	case t.maybeApplied: // even if no session could be opened to send it again
		return t.unknown(err)
	case errors.As(err, &made):
		return made
	case errors.Is(err, replica.ErrClosing):
		return replica.NewDrainingError(err)
	case errors.Is(err, replica.ErrQueueFull):
		return &replica.Error{Code: replica.Overloaded,
			Detail: "too many requests wait to be written to the log; try again shortly", Err: err}
	case errors.Is(t.last, replica.ErrNoQuorum):
		return &replica.Error{Code: replica.NoQuorum,
			Detail: "the Raft leader cannot reach a majority of voters; see GET /v1/cluster", Err: t.last}
	}
	return &replica.Error{Code: replica.NoLeader, Detail: "no Raft leader could be reached in time; see GET /v1/cluster",
		Err: errors.Join(err, t.last)}
}

func (t *try) unknown(err error) error {
	return &replica.Error{Code: replica.OutcomeUnknown,
		Detail: "the command may or may not have been applied; repeat it with the same lease",
		Err:    errors.Join(err, t.last)}
}

// openSession opens a session for this sidecar and returns the cluster of the session. If no answer comes, the
// next call gets the same session. Otherwise many calls without an answer could displace other sidecars' sessions.
func (s *Service) openSession(ctx context.Context) (cluster string, id lease.SessionID, err error) {
	t := try{service: s, retryOverload: true}
	cluster = s.cfg.Group.Cluster()
	for s.session.nonce == 0 {
		s.session.nonce = rand.Uint64()
	}
	res, err := t.run(ctx, cluster, &lease.Command{Op: lease.OpOpenSession, Node: s.cfg.Name,
		Nonce: s.session.nonce})
	if err != nil {
		var made *replica.Error
		if errors.As(err, &made) && made.Code == replica.OutcomeUnknown {
			return "", 0, &replica.Error{Code: replica.NoLeader, Detail: "no Raft leader answered in time; see GET /v1/cluster",
				Err: err}
		}
		return "", 0, err
	}
	if res.Code == lease.UnknownSession { // this node has joined another cluster
		return s.openSession(ctx)
	}
	if res.Code != lease.OK || res.Session == 0 {
		return "", 0, &replica.Error{Code: replica.NotReady, Detail: "the Raft leader refused a session",
			Err: fmt.Errorf("code %s", res.Code)}
	}
	return cluster, res.Session, nil
}

// Outcome is the result of a command, with the time for which its caller may rely on it.
type Outcome struct {
	lease.Result
	// ValidFor is how long the lease is certainly valid from now. It is the time that was left when
	// the state machine applied the command, less the time since the command was first sent, less a
	// margin. It is zero if the result contains no living lease.
	ValidFor time.Duration

	// By the boot clock:
	sent  time.Duration // when the command was first sent
	until time.Duration // the safe deadline; 0 if there is none
}

// outcome combines a result with the time at which this sidecar first sent the command.
func (s *Service) outcome(res lease.Result, sent time.Duration) Outcome {
	out := Outcome{Result: res, sent: sent, until: safeUntil(res.Remaining, res.TTL, sent)}
	if out.until != 0 {
		out.ValidFor = s.validFor(out.until)
	}
	return out
}

// late reports whether the answer says that the lease is alive, but arrived when the lease could have
// expired. Another lease may hold its names by then, so the caller must not be told "held".
//
// An explicit lease is not late if it had no safe time left when it acquired the name, because a
// repeated acquire does not renew it.
func (o *Outcome) late() bool {
	return o.Code == lease.OK && o.Standing != lease.Waiting && o.until > o.sent && o.ValidFor == 0
}

// Left returns how long the lease is certainly valid at a time of the boot clock.
func (o *Outcome) Left(now time.Duration) time.Duration {
	if o.until == 0 {
		return o.ValidFor
	}
	return max(0, o.until-now)
}

// validFor returns the time that is left until a safe deadline.
func (s *Service) validFor(until time.Duration) time.Duration { return max(0, until-s.cfg.Boot()) }

// safeUntil returns the safe deadline of a lease by the boot clock, or 0 if no lease is alive.
// remaining is the time that was left when the state machine applied the command, which was after
// the command had been sent.
func safeUntil(remaining, ttl, sent time.Duration) time.Duration {
	if remaining <= 0 {
		return 0
	}
	return sent + remaining - margin(ttl)
}

// margin returns the time that is subtracted from the validity of a lease, for rounding, scheduling
// and clock rates.
func margin(ttl time.Duration) time.Duration { return max(5*time.Millisecond, ttl/500) }
