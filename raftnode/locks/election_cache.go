package locks

import (
	"maps"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// ElectionCache tracks the elections led by this sidecar's candidates, each with the safe deadline of its lease on
// the local clock. It lets the sidecar check leadership without a network request. It never reports a leadership
// after the cluster may have granted it to another candidate.
//
// All times are in boot time. All methods are safe for concurrent use.
type ElectionCache struct {
	mu         sync.Mutex
	leading    map[candidate]leadership
	tombstones map[candidate]tombstone
	resigning  map[candidate]int // number of in-flight resignations
	lastSweep  time.Duration     // when expired entries were last removed
}

// leadership describes a lease that leads an election.
type leadership struct {
	token        lease.Token
	safeDeadline time.Duration

	watched bool // see Service.watchLeadership
}

// candidate identifies a lease in an election.
type candidate struct {
	name string
	id   lease.ID
}

// tombstone identifies delayed responses that must not restore a leadership. A lease that is not known to lead gets
// one too, because the response that reports its grant may still arrive.
type tombstone struct {
	endedAt   time.Duration // ignore responses to commands sent up to this time
	token     lease.Token   // ignore responses that report this grant or an earlier one
	expiresAt time.Duration // no such response can arrive after this time
}

// NewElectionCache returns an empty cache.
func NewElectionCache() *ElectionCache {
	return &ElectionCache{leading: map[candidate]leadership{}, tombstones: map[candidate]tombstone{},
		resigning: map[candidate]int{}}
}

// set records that a lease leads an election until the given deadline, according to the response to a command sent at
// time sent. A deadline never moves backward.
func (ec *ElectionCache) set(name string, id lease.ID, token lease.Token, sent, until time.Duration) {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	ec.removeExpired(sent)
	cand := candidate{name, id}
	for _, c := range [...]candidate{cand, {"", id}} {
		if t, ok := ec.tombstones[c]; ec.resigning[c] > 0 || ok && (sent <= t.endedAt || token <= t.token) {
			return
		}
	}
	old := ec.leading[cand]
	if old.token == token && until < old.safeDeadline {
		return
	}
	ec.leading[cand] = leadership{token, until, old.watched && old.token == token}
}

// invalidate records that a lease may no longer lead the named election. An empty name matches every election.
func (ec *ElectionCache) invalidate(name string, id lease.ID, now time.Duration) {
	ec.mu.Lock()
	ec.removeLocked(candidate{name, id}, tombstone{endedAt: now}, now)
	ec.mu.Unlock()
	if name == "" {
		ec.invalidateIf(now, func(c candidate, _ leadership) bool { return c.id == id })
	}
}

// invalidateIf invalidates every leadership for which match returns true.
func (ec *ElectionCache) invalidateIf(now time.Duration, match func(candidate, leadership) bool) {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	for c, lead := range ec.leading {
		if match(c, lead) {
			ec.removeLocked(c, tombstone{endedAt: now}, now)
		}
	}
}

// removeLocked removes a leadership, if present, and adds a tombstone so that delayed responses cannot restore it.
// The caller must hold ec.mu.
func (ec *ElectionCache) removeLocked(c candidate, t tombstone, now time.Duration) {
	delete(ec.leading, c)
	old := ec.tombstones[c]
	ec.tombstones[c] = tombstone{max(old.endedAt, t.endedAt), max(old.token, t.token), now + maxResponseDelay}
}

// invalidateGrant records that the grant with the given token is over. A newer grant to the same lease is not
// affected.
func (ec *ElectionCache) invalidateGrant(c candidate, token lease.Token, now time.Duration) {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	if ec.leading[c].token <= token {
		ec.removeLocked(c, tombstone{token: token}, now)
	}
}

// beforeSubmit invalidates any leadership that c could terminate, because c may take effect as soon as it is sent.
func (ec *ElectionCache) beforeSubmit(c *lease.Command, now time.Duration) {
	switch {
	case c.Space != lease.Elections:
	case c.Op == lease.OpDisconnect:
		ec.invalidate(c.Name, c.Lease, now)
	case c.Op == lease.OpForceRelease && c.Immediate:
		ec.invalidateIf(now, func(cand candidate, lead leadership) bool { return cand.name == c.Name && lead.token == c.Token })
	}
}

// beginResign invalidates any leadership that a release or revocation could terminate. The caller must call finish
// once the command has completed or been abandoned. Until then the leadership cannot be restored, because a
// concurrent renewal may be applied before the release. Later renewals show whether the candidate still leads.
func (ec *ElectionCache) beginResign(c *lease.Command, now func() time.Duration) (finish func()) {
	if c.Op != lease.OpRevokeLease && (c.Op != lease.OpRelease || c.Space != lease.Elections) {
		return func() {}
	}
	cand := candidate{c.Name, c.Lease} // a revocation has no name and matches every election
	count := func(n int) {
		ec.mu.Lock()
		defer ec.mu.Unlock()
		if ec.resigning[cand] += n; ec.resigning[cand] == 0 {
			delete(ec.resigning, cand)
		}
	}
	count(+1)
	ec.invalidate(cand.name, cand.id, now())
	return func() {
		ec.invalidate(cand.name, cand.id, now())
		count(-1)
	}
}

// afterSubmit updates the cache from the result of a command. It calls onLeading for each leadership that the result
// reports.
func (ec *ElectionCache) afterSubmit(c *lease.Command, out *TimedResult, now func() time.Duration,
	onLeading func(candidate, lease.Token)) {
	switch {
	case c.Op == lease.OpRenewLease && out.Code == lease.OK:
		for i := range out.Claims {
			if p := &out.Claims[i]; p.Space == lease.Elections && p.State == lease.Holding {
				ec.set(p.Name, c.Lease, p.Token, out.sent, out.safeDeadline)
				onLeading(candidate{p.Name, c.Lease}, p.Token)
			}
		}
	case c.Space != lease.Elections || c.Op != lease.OpAcquire && c.Op != lease.OpRenew:
	case out.Code == lease.OK && out.State == lease.Holding:
		ec.set(c.Name, c.Lease, out.Token, out.sent, out.safeDeadline)
		onLeading(candidate{c.Name, c.Lease}, out.Token)
	case out.Code == lease.LeaseEnded || out.Code == lease.NotHolder:
		ec.invalidate(c.Name, c.Lease, now())
	}
}

// OnApply invalidates the leaderships terminated by events that the local replica has applied, whichever sidecar
// caused them.
func (ec *ElectionCache) OnApply(events []lease.Event, now time.Duration) {
	for i := range events {
		e := &events[i]
		if e.Space != lease.Elections {
			continue
		}
		switch e.Kind {
		case lease.EventReleased, lease.EventExpired, lease.EventDisconnected, lease.EventForceReleased:
			ec.invalidateGrant(candidate{e.Name, e.Lease}, e.Token, now)
		}
	}
}

// OnRestore invalidates the leaderships that are absent from s, which has replaced the local state. It keeps those
// that are newer than s.
func (ec *ElectionCache) OnRestore(s *lease.State, now time.Duration) {
	ec.invalidateIf(now, func(c candidate, lead leadership) bool {
		state, _ := s.ClaimStateOf(lease.Elections, c.name, c.id)
		return state != lease.Holding && lead.token <= s.LastToken()
	})
}

// setWatched sets whether a leadership is being watched. It returns false if the flag already had that value or the
// leadership is over.
func (ec *ElectionCache) setWatched(c candidate, token lease.Token, watched bool) bool {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	lead := ec.leading[c]
	if lead.token != token || lead.watched == watched {
		return false
	}
	lead.watched = watched
	ec.leading[c] = lead
	return true
}

// lookup returns the unexpired leadership of an election that has the latest deadline.
func (ec *ElectionCache) lookup(name string, now time.Duration) (found leadership, ok bool) {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	for c, lead := range ec.leading {
		if c.name == name && lead.safeDeadline > now && lead.safeDeadline > found.safeDeadline {
			found, ok = lead, true
		}
	}
	return found, ok
}

// removeExpired periodically removes expired entries so that unused names do not accumulate. The caller must hold
// ec.mu.
func (ec *ElectionCache) removeExpired(now time.Duration) {
	if now-ec.lastSweep < sweepInterval {
		return
	}
	ec.lastSweep = now
	maps.DeleteFunc(ec.leading, func(_ candidate, lead leadership) bool { return lead.safeDeadline <= now })
	maps.DeleteFunc(ec.tombstones, func(_ candidate, t tombstone) bool { return t.expiresAt <= now })
}
