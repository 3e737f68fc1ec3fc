package locks

import (
	"context"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// IsLeader reports whether a candidate on this sidecar leads an election and, if so, returns its fencing token and
// how long the leadership is guaranteed to last. It relies on the safe deadline alone and does not contact the
// cluster.
//
// IsLeader returns false before the cluster can grant the leadership to another candidate. The one exception is a
// candidate that resigns through another sidecar without this one finding out.
func (s *Service) IsLeader(election string) (token lease.Token, validFor time.Duration, leading bool) {
	now := s.cfg.BootTime()
	lead, ok := s.cfg.Elections.lookup(election, now)
	if !ok {
		return 0, 0, false
	}
	return lead.token, lead.safeDeadline - now, true
}

// beforeSubmit must be called before a command is sent. It invalidates any leadership that the command could
// terminate. The caller must call finish once the command has completed or been abandoned. Closing a hold does not
// invalidate a leadership while this sidecar has another open hold for the lease.
func (s *Service) beforeSubmit(c *lease.Command, now time.Duration) (finish func()) {
	if c.Op != lease.OpDisconnect || !s.holds.has(replica.WatchKey{Space: c.Space, Name: c.Name, Lease: c.Lease}) {
		s.cfg.Elections.beforeSubmit(c, now)
	}
	return s.cfg.Elections.beginResign(c, s.cfg.BootTime)
}

// watchLeadership watches a leadership on the Raft leader and invalidates the cached entry when it is over. Only
// proxies need this; a node with a replica finds out by applying the log.
func (s *Service) watchLeadership(c candidate, token lease.Token) {
	cache := s.cfg.Elections
	if s.cfg.State.HasReplica() || !cache.setWatched(c, token, true) {
		return
	}
	watching := make(chan struct{})
	var stop func()
	changed := func() {
		<-watching
		stop()
		if cache.setWatched(c, token, false) && s.verifyLeadership(c, token) {
			s.watchLeadership(c, token)
		}
	}
	w := replica.Watch{WatchKey: replica.WatchKey{Space: lease.Elections, Name: c.name, Lease: c.id}, Standing: lease.Holding}
	stop = s.cfg.State.Watch(w, Linearizable, sync.OnceFunc(func() { s.cfg.Go(changed) }))
	close(watching)
}

// verifyLeadership queries the Raft leader and reports whether a leadership is still current, invalidating it if not.
// If no Raft leader responds, the leadership lasts until its safe deadline.
func (s *Service) verifyLeadership(c candidate, token lease.Token) bool {
	ctx, cancel := context.WithTimeout(s.ctx, renewTimeout)
	defer cancel()
	q := lease.Query{Kind: lease.QueryResource, Space: lease.Elections, Name: c.name, Token: token}
	a, _, err := s.Query(ctx, q, Linearizable)
	if err != nil {
		<-ctx.Done() // back off: without a cluster, Query and the next watch return immediately
		return true
	}
	if a.Code != lease.StaleToken {
		return true
	}
	s.cfg.Elections.invalidateGrant(c, token, s.cfg.BootTime())
	return false
}
