package locks

import (
	"context"
	"sync"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// maxLeadershipWatches limits the leaderships that a proxy watches. Each takes memory on the Raft leader, and a
// goroutine and a query after a failover.
const maxLeadershipWatches = 4096

// watchElectionLeadership asks the Raft leader to report changes to a candidate's leadership, and records its end in
// the cache. Only proxies need this; a node with a replica finds out by applying the log.
//
// A leadership above the caller's share of watches is deleted from the cache, because its end would go unnoticed.
func (s *Sidecar) watchElectionLeadership(caller budget.Caller, c candidate, token lease.Token) {
	cache := s.cfg.ElectionCache
	if s.cfg.State.HasReplica() || !cache.setWatched(c, token, true) {
		return
	}
	if slot := s.leadershipWatches.TryReserve(caller, 1); slot != nil {
		s.runLeadershipWatch(caller, slot, c, token)
	} else {
		cache.delete(c)
		s.cfg.OnBudgetExceeded(s.leadershipWatches.Name(), caller.KeyName())
	}
}

// runLeadershipWatch starts a watch, restarts it for as long as the leadership lasts, and then releases slot.
func (s *Sidecar) runLeadershipWatch(caller budget.Caller, slot *budget.Reservation, c candidate, token lease.Token) {
	cache := s.cfg.ElectionCache
	watching := make(chan struct{})
	var stop func()
	changed := func() {
		<-watching
		stop()
		if cache.setWatched(c, token, false) && s.verifyElectionLeadership(caller, c, token) &&
			!s.cfg.State.HasReplica() && cache.setWatched(c, token, true) {
			s.runLeadershipWatch(caller, slot, c, token)
		} else {
			slot.Release()
		}
	}
	w := replica.Watch{
		WatchKey: replica.WatchKey{
			ResourceKind: lease.KindElection,
			Name:         c.election,
			Lease:        c.leaseID,
		},
		LastSeenClaimState: lease.ClaimHolding,
	}
	verifyOnce := sync.OnceFunc(func() { s.cfg.StartGoroutine(changed) })
	stop = s.cfg.State.Watch(w, Linearizable, func(replica.Notification) { verifyOnce() })
	close(watching)
}

// verifyElectionLeadership asks the Raft leader whether a candidate still leads its election, and reports the result.
// If the candidate does not, it records the end of the grant. If no Raft leader responds, the cached entry stays valid
// until its safe deadline.
func (s *Sidecar) verifyElectionLeadership(caller budget.Caller, c candidate, token lease.Token) bool {
	ctx, cancel := context.WithTimeout(budget.WithCaller(s.ctx, caller), renewTimeout)
	defer cancel()
	q := lease.Query{Type: lease.QueryResource, Kind: lease.KindElection, Name: c.election, Token: token}
	a, _, err := s.Query(ctx, q, Linearizable)
	if err != nil {
		<-ctx.Done() // back off: without a cluster, Query and the next watch return immediately
		return true
	}
	if a.Code != lease.StaleToken {
		return true
	}
	s.cfg.ElectionCache.recordGrantEnd(c, token, s.cfg.BootTime())
	return false
}
