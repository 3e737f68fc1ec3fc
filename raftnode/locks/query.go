package locks

import (
	"context"
	"errors"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Consistency is the consistency level of a read.
type Consistency uint8

// The supported consistency levels.
const (
	Linearizable Consistency = iota // verified with a quorum after the query started
	Local                           // from this node's replica, with its index and age
)

// ReadInfo describes the state that a query was served from.
type ReadInfo struct {
	Index     uint64        // log index of the state
	Staleness time.Duration // Local only: time since this node was last caught up
	SentAt    time.Duration // Linearizable only: when the query was sent, in boot time
}

// Query reads from the replicated state. If c is Linearizable, the Raft leader responds after verifying its
// leadership with a quorum in a heartbeat round that started after the query, and Query retries until ctx is done. If
// c is Local, the local replica responds immediately. Errors are of type *replica.Error.
func (s *Service) Query(ctx context.Context, q lease.Query, c Consistency) (lease.QueryResult, ReadInfo, error) {
	if err := s.cfg.State.Admit(); err != nil {
		return lease.QueryResult{}, ReadInfo{}, err
	}
	if c == Local {
		return s.cfg.State.ReadLocal(q)
	}
	t := retrier{service: s}
	for {
		changed := s.cfg.State.LeaderChanged()
		sentAt := s.cfg.BootTime()
		a, err := s.cfg.State.Read(ctx, q)
		if err == nil {
			return a, ReadInfo{Index: a.Index, SentAt: sentAt}, nil
		}
		if ctx.Err() != nil || errors.Is(err, replica.ErrQueueFull) {
			return lease.QueryResult{}, ReadInfo{}, t.callerError(err)
		}
		t.lastErr = err
		if err := replica.AwaitRetry(ctx, s.ctx, changed); err != nil {
			return lease.QueryResult{}, ReadInfo{}, t.callerError(err)
		}
	}
}

// VerifyLeader returns nil if a Raft leader is reachable and a quorum currently confirms its leadership.
func (s *Service) VerifyLeader(ctx context.Context) error {
	_, _, err := s.Query(ctx, lease.Query{Kind: lease.QueryBarrier}, Linearizable)
	return err
}

// BlockingQuery is like Query but waits for a change. q must select a single resource or all locks that have values.
// It returns when the index of the last change exceeds after, or when wait has elapsed. It returns immediately if
// after is an index from a cluster that this one has replaced. The deadline of ctx must be later than wait, to leave
// time for a Raft election.
func (s *Service) BlockingQuery(ctx context.Context, q lease.Query, c Consistency, after uint64,
	wait time.Duration) (lease.QueryResult, ReadInfo, error) {
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for timedOut := false; ; {
		a, info, err := s.Query(ctx, q, c)
		// A linearizable read reflects every index that this cluster has committed, so a higher index must come from
		// another cluster.
		foreign := c == Linearizable && after > info.Index
		last, watchable := a.LastChange()
		if err != nil || timedOut || !watchable || foreign || replica.ChangedSince(last, info.Index, after) {
			return a, info, err
		}
		w := replica.Watch{WatchKey: replica.WatchKey{Space: q.Space, Name: q.Name}, Index: after}
		timedOut = !s.awaitChange(waitCtx, w, c, nil)
	}
}

// awaitChange blocks and returns true when the watched state may have changed. It returns false if ctx is done,
// abortWait is closed, or this sidecar is shutting down.
func (s *Service) awaitChange(ctx context.Context, w replica.Watch, c Consistency, abortWait <-chan struct{}) bool {
	wake := replica.NewNotifier()
	defer s.cfg.State.Watch(w, c, wake.Notify)()
	select {
	case <-wake:
		return true
	case <-abortWait:
	case <-s.shutdownCtx.Done():
	case <-ctx.Done():
	}
	return false
}

// RenewUntilChange renews a campaign, and renews it again when the candidate becomes leader, the campaign is over, or
// wait has elapsed. The sidecar keeps the lease alive in between, because the caller is connected. If the candidate
// is already leader, the wait is capped at a third of its TTL, because it relies on the last response and needs the
// next one in time. The deadline of ctx must be later than wait, to leave time for a Raft election.
func (s *Service) RenewUntilChange(ctx context.Context, c lease.Command, wait time.Duration) (TimedResult, error) {
	out, err := s.Do(ctx, c)
	if err != nil || out.Code != lease.OK || wait <= 0 {
		return out, err
	}
	key := replica.WatchKey{Space: c.Space, Name: c.Name, Lease: c.Lease}
	ttl := out.TTL // the renewer must not read out, which changes below
	l := newTrackedLease(&c, true, ttl, func(r renewalResult) {
		if r.errCode == lease.OK && r.Code == lease.OK && r.State == lease.Holding {
			s.cfg.Elections.set(c.Name, c.Lease, r.Token, r.sent, safeUntil(r.Remaining, ttl, r.sent))
		}
	}, s.describeRequest(&c, out))
	s.renewer.add(l)
	defer s.renewer.remove(l)
	state := out.State
	c.Value, c.Fields = "", 0 // the first renewal has set the value
	if state == lease.Holding {
		wait = min(wait, out.TTL/3)
	}
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for timedOut := false; !timedOut && out.State == state; {
		timedOut = !s.awaitChange(waitCtx, replica.Watch{WatchKey: key, Standing: state}, Linearizable, nil)
		if ctx.Err() != nil {
			break
		}
		next, err := s.Do(ctx, c)
		if err != nil || next.Code != lease.OK {
			if out.ValidFor = s.validFor(out.safeDeadline); err != nil && out.ValidFor > 0 {
				return out, nil // the earlier result is still valid
			}
			return next, asOutcomeUnknown(err, "lease was renewed but its current state is unknown; retry the request")
		}
		out = next
	}
	out.ValidFor = s.validFor(out.safeDeadline)
	return out, nil
}
