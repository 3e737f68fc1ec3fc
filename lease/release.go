package lease

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/tidwall/btree"
)

// release releases a lock, resigns from an election, or leaves the queue. A repeated release
// returns the same answer and has no effect. Release never affects a newer grant: the request names
// the lease and, for an explicit lease, the token.
func (s *commands) release(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		return s.releaseEnded(c, &r.end)
	}
	p, ok := s.placeAt(&r, nameKey{c.Space, c.Name})
	if !ok || c.Token != 0 && c.Token != p.token {
		return s.releaseEarlier(&r, &p, c)
	}
	if r.explicit && c.Token == 0 && p.standing() == Holding {
		return Result{Code: TokenRequired, Param: "token"}
	}
	if c.Unused || c.Exit != nil {
		if c.Unused {
			p.attempts, p.told = nil, false // the client has confirmed that no work ran under the grant
		}
		s.endRound(&p, c.Exit)
		s.places.Set(p.id, p)
	}
	done := s.report(&r, &p)
	done.Standing, done.Remaining, done.Position = Absent, 0, 0
	s.leave(r, p, Released, "")
	return done
}

// releaseEarlier handles a release of an earlier grant, which the lease has released before or has
// lost. It does not change p, the present place of the lease at the name. That may be a newer grant
// or a place in the queue.
func (s *commands) releaseEarlier(r *record, p *place, c *Command) Result {
	former, found := s.former(c)
	switch {
	case found && c.Token == 0:
		return Result{Code: TokenRequired, Param: "token"}
	case found: // the former holder has stopped its work
		s.remember(hashGrant(r.id, former.name, former.token), Released, former.token, former.account)
		s.freeWith(&former)
		return Result{Lease: r.id, Owner: former.owner, Token: former.token}
	case c.Token != 0 && s.recent.find(hashGrant(r.id, c.Name, c.Token)) != nil:
		return Result{Lease: r.id, Owner: r.owner, Token: c.Token}
	case p.id != 0:
		return Result{Code: StaleToken, Param: "token", Token: p.token}
	}
	return s.elsewhere(r, c)
}

// releaseEnded handles a release by a lease that has ended. A repeated release succeeds. The place of
// an ended grant may be remembered for longer than its lease.
func (s *commands) releaseEnded(c *Command, e *end) Result {
	if former, found := s.former(c); found {
		if e.reason != Released { // repeated releases then succeed, whatever ended the lease
			s.remember(hashLease(c.Lease), Released, former.token, former.account)
		}
		s.freeWith(&former)
		return Result{Lease: c.Lease, Owner: former.owner, Token: former.token, Reason: Released}
	}
	if e.reason == Released {
		return Result{Lease: c.Lease, Token: e.token, Reason: Released}
	}
	return s.over(e)
}

// forceRelease ends the grant with the given token. Only administrators may omit its lease. From now
// on renewals by the former holder are refused. The name becomes free when the former holder
// releases it, or at its old deadline. Until then the holder may still believe that it holds. With
// Immediate the name is free at once.
func (s *commands) forceRelease(c *Command) Result {
	p := s.holderWith(nameKey{c.Space, c.Name}, c.Token)
	if p.id == 0 || c.Lease != "" && c.Lease != p.lease {
		return Result{Code: StaleToken, Param: "token"}
	}
	if c.IfIndex != nil && *c.IfIndex != s.IndexOf(c.Space, c.Name) {
		return Result{Code: ValueChanged, Param: "index"}
	}
	_, hadValue := s.stored.rows.Get(c.Name)
	until := p.until
	if p.ended == NotEnded {
		r, _ := s.leases.Get(p.lease)
		until = p.lastsUntil(&r)
		s.leave(r, p, Forced, c.Why)
	}
	if _, found := s.stored.rows.Get(c.Name); found && c.DeleteValue {
		s.deleteValue(&place{name: c.Name, via: s.nodeOf(c.Session)})
	}
	if c.Immediate {
		until = 0
		s.freeWith(&p)
	}
	return Result{Owner: p.owner, Token: p.token, FreeIn: max(0, until.Sub(s.clock)),
		Deleted: hadValue && c.DeleteValue}
}

// reclaim frees a lock that is closed only to protect the command's own lease, so that the lease can
// acquire it again. It does nothing if there are waiters or other holders. If the acquire would exceed a
// limit, reclaim returns the rejection and the lock stays closed.
func (s *commands) reclaim(c *Command, r *record) Result {
	former, found := s.former(c)
	if n := s.name(nameKey{c.Space, c.Name}); !found || n.waiting > 0 || n.holders > 1 {
		return Result{}
	}
	probe, next := *c, place{name: c.Name, owner: r.owner, value: c.Value, metadata: c.Metadata}
	if probe.Quota > 0 && former.account == c.Account {
		probe.Quota++ // the closed place still counts
	}
	if rejected, full := s.full(&probe, false, next.bytes()); full {
		return rejected
	}
	s.freePlace(former.id)
	return Result{}
}

// keptPlace is a place that stays taken although its grant has ended, by a forced release. The ordered
// set of them is derived from the places. There can be many, so the set has only hashes of the lease and
// of the name with its space.
type keptPlace struct {
	lease, name uint64
	place       uint64
}

func newKept() *btree.BTreeG[keptPlace] {
	less := func(a, b keptPlace) bool {
		return cmp.Or(cmp.Compare(a.lease, b.lease), cmp.Compare(a.name, b.name), cmp.Compare(a.place, b.place)) < 0
	}
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// kept returns the element of the set for a place. SHA-256 keeps clients from choosing leases or names
// with equal hashes.
func (p *place) kept() keptPlace {
	hash := func(id ID) uint64 {
		sum := hashLease(id)
		return binary.BigEndian.Uint64(sum[:])
	}
	return keptPlace{hash(p.lease), hash(ID(p.name)) + uint64(p.space), p.id}
}

// former returns the place of an ended grant of the command's lease at its name, if that is still
// taken: of the grant with the command's token, or else of the latest one.
func (s *records) former(c *Command) (p place, found bool) {
	if c.Token != 0 {
		p = s.holderWith(nameKey{c.Space, c.Name}, c.Token)
		return p, p.lease == c.Lease && p.ended != NotEnded
	}
	last := (&place{lease: c.Lease, space: c.Space, name: c.Name, id: math.MaxUint64}).kept()
	s.kept.Descend(last, func(next keptPlace) bool {
		p, _ = s.places.Get(next.place)
		found = p.lease == c.Lease && p.name == c.Name && p.space == c.Space
		return !found && next.lease == last.lease && next.name == last.name
	})
	return p, found
}

// keptBy returns the place of an ended grant of a lease, if one is still taken: of the grant that ended last.
func (t *tables) keptBy(id ID) (p place, found bool) {
	if t.kept.Len() == 0 {
		return p, false
	}
	first := keptPlace{lease: (&place{lease: id}).kept().lease}
	t.kept.Ascend(first, func(next keptPlace) bool {
		if next.lease != first.lease {
			return false
		}
		q, _ := t.places.Get(next.place)
		if q.lease == id && cmp.Or(cmp.Compare(q.endedAt, p.endedAt), cmp.Compare(q.id, p.id)) > 0 {
			p, found = q, true
		}
		return true
	})
	return p, found
}

// elsewhere returns the result for a call about a name at which the lease has no place.
func (s *records) elsewhere(r *record, c *Command) Result {
	if !r.explicit {
		return otherLease(DetailOtherName)
	}
	result := Result{Code: NotHolder, Lease: r.id}
	if former, found := s.former(c); found {
		result.Reason, result.Why = former.ended, former.why
	}
	return result
}
