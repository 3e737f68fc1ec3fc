package locks

import (
	"maps"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Leaderships are the elections that candidates of this sidecar lead, each with the safe deadline
// of its lease by this sidecar's own clock. So the sidecar can tell without the network whether a
// candidate leads. It never reports a leadership after the group may have given it to another
// candidate.
//
// All times are by the boot clock. All methods are safe for concurrent use.
type Leaderships struct {
	mu         sync.Mutex
	leading    map[candidate]leadership
	tombstones map[candidate]tombstone
	resigning  map[candidate]int // resignations whose outcome is not known yet
	swept      time.Duration     // when what has expired was last removed
}

// leadership is one lease that leads an election.
type leadership struct {
	token lease.Token
	until time.Duration // the safe deadline

	watched bool // see Service.watchLeadership
}

// candidate is a lease at an election.
type candidate struct {
	name string
	id   lease.ID
}

// tombstone describes the late answers that must not restore a leadership. A lease that is not
// known to lead has one too, because the answer that reports its grant may arrive later.
type tombstone struct {
	at     time.Duration // ignore answers to commands that were sent until then
	token  lease.Token   // ignore answers that report this grant or an earlier one
	forget time.Duration // remove the tombstone then: no such answer can arrive any more
}

// NewLeaderships returns an empty set.
func NewLeaderships() *Leaderships {
	return &Leaderships{leading: map[candidate]leadership{}, tombstones: map[candidate]tombstone{},
		resigning: map[candidate]int{}}
}

// set records that a lease leads until a deadline, by the answer to a command that was sent at a
// time. A deadline never moves back.
func (l *Leaderships) set(name string, id lease.ID, token lease.Token, sent, until time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeExpired(sent)
	one := candidate{name, id}
	for _, c := range [...]candidate{one, {"", id}} {
		if t, ok := l.tombstones[c]; l.resigning[c] > 0 || ok && (sent <= t.at || token <= t.token) {
			return
		}
	}
	old := l.leading[one]
	if old.token == token && until < old.until {
		return
	}
	l.leading[one] = leadership{token, until, old.watched && old.token == token}
}

// end records that a lease may no longer lead from now on. An empty name means every election.
func (l *Leaderships) end(name string, id lease.ID, now time.Duration) {
	l.mu.Lock()
	l.removeLocked(candidate{name, id}, tombstone{at: now}, now)
	l.mu.Unlock()
	if name == "" {
		l.endIf(now, func(c candidate, _ leadership) bool { return c.id == id })
	}
}

// endIf records that the leaderships for which over returns true may have ended.
func (l *Leaderships) endIf(now time.Duration, over func(candidate, leadership) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c, one := range l.leading {
		if over(c, one) {
			l.removeLocked(c, tombstone{at: now}, now)
		}
	}
}

// removeLocked removes a leadership, if there is one, and keeps late answers from restoring it.
// l.mu is held.
func (l *Leaderships) removeLocked(c candidate, t tombstone, now time.Duration) {
	delete(l.leading, c)
	old := l.tombstones[c]
	l.tombstones[c] = tombstone{max(old.at, t.at), max(old.token, t.token), now + maxAnswerDelay}
}

// endGrant records that a grant of a lease has ended. The lease may have had another one since.
func (l *Leaderships) endGrant(c candidate, token lease.Token, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leading[c].token <= token {
		l.removeLocked(c, tombstone{token: token}, now)
	}
}

// beforeSubmit ends the leadership that a command may end: the command may take effect as soon as
// it is sent.
func (l *Leaderships) beforeSubmit(c *lease.Command, now time.Duration) {
	switch {
	case c.Space != lease.Elections:
	case c.Op == lease.OpDisconnect:
		l.end(c.Name, c.Lease, now)
	case c.Op == lease.OpForceRelease && c.Immediate:
		l.endIf(now, func(one candidate, leads leadership) bool { return one.name == c.Name && leads.token == c.Token })
	}
}

// resign ends the leadership that a release or a revocation may end. It cannot be restored until
// settled is called, when the command has been answered or given up: the lease may be renewed
// meanwhile, and then released. Answers to later renewals show whether the candidate still leads.
func (l *Leaderships) resign(c *lease.Command, now func() time.Duration) (settled func()) {
	if c.Op != lease.OpRevokeLease && (c.Op != lease.OpRelease || c.Space != lease.Elections) {
		return func() {}
	}
	one := candidate{c.Name, c.Lease} // a revocation has no name: it ends every leadership of the lease
	count := func(n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.resigning[one] += n; l.resigning[one] == 0 {
			delete(l.resigning, one)
		}
	}
	count(+1)
	l.end(one.name, one.id, now())
	return func() {
		l.end(one.name, one.id, now())
		count(-1)
	}
}

// afterSubmit updates a leadership from the answer to a command. It calls leads if the answer reports one.
func (l *Leaderships) afterSubmit(c *lease.Command, out *Outcome, now func() time.Duration,
	leads func(candidate, lease.Token)) {
	switch {
	case c.Op == lease.OpRenewLease && out.Code == lease.OK:
		for i := range out.Places {
			if p := &out.Places[i]; p.Space == lease.Elections && p.Standing == lease.Holding {
				l.set(p.Name, c.Lease, p.Token, out.sent, out.until)
				leads(candidate{p.Name, c.Lease}, p.Token)
			}
		}
	case c.Space != lease.Elections || c.Op != lease.OpAcquire && c.Op != lease.OpRenew:
	case out.Code == lease.OK && out.Standing == lease.Holding:
		l.set(c.Name, c.Lease, out.Token, out.sent, out.until)
		leads(candidate{c.Name, c.Lease}, out.Token)
	case out.Code == lease.LeaseEnded || out.Code == lease.NotHolder:
		l.end(c.Name, c.Lease, now())
	}
}

// Applied ends the leaderships that ended by events that this node's replica has applied, through
// any sidecar.
func (l *Leaderships) Applied(events []lease.Event, now time.Duration) {
	for i := range events {
		e := &events[i]
		if e.Space != lease.Elections {
			continue
		}
		switch e.Kind {
		case lease.EventReleased, lease.EventExpired, lease.EventDisconnected, lease.EventForced:
			l.endGrant(candidate{e.Name, e.Lease}, e.Token, now)
		}
	}
}

// Restored ends the leaderships that are missing in a state that has replaced this node's. It keeps
// leaderships that are newer than that state.
func (l *Leaderships) Restored(s *lease.State, now time.Duration) {
	l.endIf(now, func(c candidate, one leadership) bool {
		standing, _ := s.PlaceOf(lease.Elections, c.name, c.id)
		return standing != lease.Holding && one.token <= s.LastToken()
	})
}

// setWatched changes whether a leadership is watched. It returns false if that is so already, or if the
// leadership has ended.
func (l *Leaderships) setWatched(c candidate, token lease.Token, watched bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	one := l.leading[c]
	if one.token != token || one.watched == watched {
		return false
	}
	one.watched = watched
	l.leading[c] = one
	return true
}

// longest returns the leadership of an election with the latest deadline after now.
func (l *Leaderships) longest(name string, now time.Duration) (found leadership, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c, one := range l.leading {
		if c.name == name && one.until > now && one.until > found.until {
			found, ok = one, true
		}
	}
	return found, ok
}

// removeExpired removes expired leaderships now and then, so that unused names do not accumulate. l.mu is
// held.
func (l *Leaderships) removeExpired(now time.Duration) {
	if now-l.swept < removeExpiredEvery {
		return
	}
	l.swept = now
	maps.DeleteFunc(l.leading, func(_ candidate, one leadership) bool { return one.until <= now })
	maps.DeleteFunc(l.tombstones, func(_ candidate, t tombstone) bool { return t.forget <= now })
}
