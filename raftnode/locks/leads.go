package locks

import (
	"context"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Leads reports whether a candidate of this sidecar leads an election, with which fencing token,
// and for how long that is certain. It uses only the safe deadline and sends no request.
//
// Leads returns false before the group can give the leadership to another candidate. There is one
// exception: the candidate resigns through another sidecar, and this one does not learn of it.
func (s *Service) Leads(election string) (token lease.Token, validFor time.Duration, yes bool) {
	now := s.cfg.Boot()
	one, ok := s.cfg.Leaderships.longest(election, now)
	if !ok {
		return 0, 0, false
	}
	return one.token, one.until - now, true
}

// beforeSubmit is called before a command is sent. It ends the leadership that the command may end, until
// settled is called, when the command has been answered or given up. The end of a hold ends no leadership while
// another hold of the lease is open here.
func (s *Service) beforeSubmit(c *lease.Command, now time.Duration) (settled func()) {
	if c.Op != lease.OpDisconnect || !s.holds.has(replica.Key{Space: c.Space, Name: c.Name, Lease: c.Lease}) {
		s.cfg.Leaderships.beforeSubmit(c, now)
	}
	return s.cfg.Leaderships.resign(c, s.cfg.Boot)
}

// watchLeadership watches a leadership at the Raft leader, and ends it here when it has ended there. A sidecar
// with a replica does not need this, because it learns of the end when it applies the log.
func (s *Service) watchLeadership(c candidate, token lease.Token) {
	l := s.cfg.Leaderships
	if s.cfg.Group.HasReplica() || !l.setWatched(c, token, true) {
		return
	}
	watching := make(chan struct{})
	var stop func()
	changed := func() {
		<-watching
		stop()
		if l.setWatched(c, token, false) && s.stillLeads(c, token) {
			s.watchLeadership(c, token)
		}
	}
	w := replica.Watch{Key: replica.Key{Space: lease.Elections, Name: c.name, Lease: c.id}, Standing: lease.Holding}
	stop = s.cfg.Group.Watch(w, Linearizable, sync.OnceFunc(func() { s.cfg.Go(changed) }))
	close(watching)
}

// stillLeads asks whether a leadership has ended, and ends it here then. While no Raft leader answers, it lasts
// until its safe deadline.
func (s *Service) stillLeads(c candidate, token lease.Token) bool {
	ctx, cancel := context.WithTimeout(s.ctx, renewTimeout)
	defer cancel()
	q := lease.Query{Kind: lease.QueryName, Space: lease.Elections, Name: c.name, Token: token}
	a, _, err := s.Query(ctx, q, Linearizable)
	if err != nil {
		<-ctx.Done() // without a group, Query and the next watch return at once
		return true
	}
	if a.Code != lease.StaleToken {
		return true
	}
	s.cfg.Leaderships.endGrant(c, token, s.cfg.Boot())
	return false
}
