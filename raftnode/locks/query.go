package locks

import (
	"context"
	"errors"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Consistency is the consistency of a read.
type Consistency uint8

// The consistencies.
const (
	Linearizable Consistency = iota // confirmed by a majority after the query began
	Local                           // from this node's replica, with its index and age
)

// ReadInfo describes the state from which an answer was read.
type ReadInfo struct {
	Index     uint64        // the log index of the state
	Staleness time.Duration // Local only: time since this node had applied all committed entries
	Asked     time.Duration // Linearizable only: when the query was sent, by the boot clock
}

// Query answers a query from the replicated state. If c is Linearizable, the Raft leader answers
// after a majority of voters has confirmed it in a round that began after the query. Query retries
// until ctx ends. If c is Local, this node's replica answers at once. An error is a *replica.Error.
func (s *Service) Query(ctx context.Context, q lease.Query, c Consistency) (lease.Answer, ReadInfo, error) {
	if err := s.cfg.Group.Admit(); err != nil {
		return lease.Answer{}, ReadInfo{}, err
	}
	if c == Local {
		return s.cfg.Group.ReadLocal(q)
	}
	t := try{service: s}
	for {
		changed := s.cfg.Group.LeaderChanged()
		asked := s.cfg.Boot()
		a, err := s.cfg.Group.Read(ctx, q)
		if err == nil {
			return a, ReadInfo{Index: a.Index, Asked: asked}, nil
		}
		if ctx.Err() != nil || errors.Is(err, replica.ErrQueueFull) {
			return lease.Answer{}, ReadInfo{}, t.failed(err)
		}
		t.last = err
		if err := replica.AwaitRetry(ctx, s.ctx, changed); err != nil {
			return lease.Answer{}, ReadInfo{}, t.failed(err)
		}
	}
}

// Confirm returns nil if a Raft leader can be reached and a majority of voters confirms it now.
func (s *Service) Confirm(ctx context.Context) error {
	_, _, err := s.Query(ctx, lease.Query{Kind: lease.QueryBarrier}, Linearizable)
	return err
}

// QueryChange is Query about one name, or about all locks with values, and waits for a change. It returns
// when the index of the last change exceeds after, or after wait. It returns at once if after is an index of
// another group, which this one replaced. The deadline of ctx must be later than wait, to allow for
// a missing Raft leader.
func (s *Service) QueryChange(ctx context.Context, q lease.Query, c Consistency, after uint64,
	wait time.Duration) (lease.Answer, ReadInfo, error) {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for late := false; ; {
		a, info, err := s.Query(ctx, q, c)
		// A confirmed answer includes every index of this group, so a higher one is from another
		// group.
		foreign := c == Linearizable && after > info.Index
		last, waits := a.LastChange()
		if err != nil || late || !waits || foreign || replica.ChangedSince(last, info.Index, after) {
			return a, info, err
		}
		w := replica.Watch{Key: replica.Key{Space: q.Space, Name: q.Name}, Index: after}
		late = !s.awaitChange(waiting, w, c, nil)
	}
}

// awaitChange returns true when something may have changed, and false when ctx ends or over is closed, or when
// this sidecar stops.
func (s *Service) awaitChange(ctx context.Context, w replica.Watch, c Consistency, over <-chan struct{}) bool {
	wake := replica.NewNotifier()
	defer s.cfg.Group.Watch(w, c, wake.Notify)()
	select {
	case <-wake:
		return true
	case <-over:
	case <-s.ending.Done():
	case <-ctx.Done():
	}
	return false
}

// RenewUntilChange renews a campaign. It renews it again when the candidate begins to lead, when
// the campaign is over, or after wait. Meanwhile this sidecar keeps the lease alive, because the
// caller is connected. For a candidate that leads, the wait is at most a third of its TTL, because
// the candidate relies on the last answer and needs the next one in time. The deadline of ctx must
// be later than wait, to allow for a missing Raft leader.
func (s *Service) RenewUntilChange(ctx context.Context, c lease.Command, wait time.Duration) (Outcome, error) {
	out, err := s.Do(ctx, c)
	if err != nil || out.Code != lease.OK || wait <= 0 {
		return out, err
	}
	key := replica.Key{Space: c.Space, Name: c.Name, Lease: c.Lease}
	ttl := out.TTL // the renewer must not read out, which changes below
	l := newRenewedLease(&c, true, ttl, func(r renewal) {
		if r.doubt == lease.OK && r.Code == lease.OK && r.Standing == lease.Holding {
			s.cfg.Leaderships.set(c.Name, c.Lease, r.Token, r.sent, safeUntil(r.Remaining, ttl, r.sent))
		}
	}, s.describeRequest(&c, out))
	s.renewer.add(l)
	defer s.renewer.remove(l)
	standing := out.Standing
	c.Value, c.Given = "", 0 // the first renewal has set the value
	if standing == lease.Holding {
		wait = min(wait, out.TTL/3)
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for late := false; !late && out.Standing == standing; {
		late = !s.awaitChange(waiting, replica.Watch{Key: key, Standing: standing}, Linearizable, nil)
		if ctx.Err() != nil {
			break
		}
		next, err := s.Do(ctx, c)
		if err != nil || next.Code != lease.OK {
			if out.ValidFor = s.validFor(out.until); err != nil && out.ValidFor > 0 {
				return out, nil // the first answer is still valid
			}
			return next, asUnknown(err, "the lease was renewed, and what became of it since could not be learnt; repeat the call")
		}
		out = next
	}
	out.ValidFor = s.validFor(out.until)
	return out, nil
}
