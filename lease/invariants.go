package lease

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidwall/btree"
)

// Check verifies every invariant of the state and returns the violations. It takes time proportional to the
// size of the state. It is meant for tests and for recoveries.
func (s *State) Check() error {
	c := &checker{s: s}
	c.all()
	c.derived()
	return errors.Join(c.broken...)
}

const maxBroken = 8 // maximum number of violations reported

type checker struct {
	s      *State
	broken []error

	name string // of the row that is being checked, or its number
	id   uint64
}

// require reports a violation unless ok is true. Calls for each row have no args, which take time.
func (c *checker) require(ok bool, format string, args ...any) {
	if !ok && len(c.broken) < maxBroken {
		c.broken = append(c.broken, fmt.Errorf("%q, %d: "+format, append([]any{c.name, c.id}, args...)...))
	}
}

// all verifies the tables and the links between them. Restore does so too.
func (c *checker) all() {
	s := c.s
	c.require(s.clock >= 0 && s.clock <= maxClock && s.token <= 2*maxToken, "clock %d or token %d out of bounds", s.clock,
		s.token)
	latest := Time(0)
	for e := range s.recent.all() {
		c.require(e.reason != NotEnded && e.at >= latest && e.at <= s.clock, "recent ends are out of order")
		latest = e.at
	}
	living, atNames, archives := 0, 0, map[uint64]bool{} // places of living leases, and at names
	for _, p := range s.places.Scan {
		c.place(&p)
		if p.ended == NotEnded {
			living++
		}
	}
	for r := range s.leases.Scan {
		c.lease(&r)
		living -= r.places.len()
	}
	for i, names := range s.names {
		for key, n := range names.Scan {
			c.names(nameKey{Locks + Space(i), key}, &n)
			atNames += n.holders + n.waiting
			archives[n.archive] = true
		}
	}
	c.require(living == 0 && atNames == s.places.Len(), "%d places have no lease, and names have %d of %d places", living,
		atNames, s.places.Len())
	delete(archives, 0)
	c.require(len(archives) == s.archives.Len(), "names have other archives than the state")
	for lock, r := range s.rounds.Scan {
		c.name = lock
		c.require(r.until > s.clock && r.until <= s.clock.Add(RememberRound), "rounds are forgotten at another time")
		c.require(r.earlier.len() < RememberRounds && (r.latest.Name == "" || r.latest.Outcome != Running),
			"too many rounds, or one that runs is among those that have ended")
	}
	for name, v := range s.stored.Scan {
		c.name = name
		c.require(v.version != 0 && v.version <= Version(s.token) && v.index <= s.index && len(v.data) <= MaxDataBytes,
			"a value is too large, or has a version or index from the future")
		c.require(v.ends == 0 || s.grantWith(name, v.ends).id != 0,
			"a value should have ended with its grant")
	}
	for id, live := range s.sessions.Scan {
		c.require(id <= s.session && live.used <= s.clock, "session %d is from the future", id)
	}
}

func (c *checker) place(p *place) {
	s := c.s
	c.name, c.id = p.name, p.id
	c.require(p.space.valid() && p.token <= s.token && p.id <= s.serial && max(p.granted, p.queued, p.endedAt) <= s.clock,
		"a place is in no space, or has a token, serial or time from the future")
	c.require(p.until == 0 || p.until > s.clock && p.until <= s.clock.Add(MaxTTL), "a place ends at an impossible time")
	if p.ended != NotEnded {
		c.require(p.token > 0 && p.until > 0, "a place has ended, and waits or stays taken for ever")
	} else {
		c.require(p.until == 0 || p.space == Locks && !p.heard(),
			"a place ends before its lease, although no request waits")
	}
}

// lease checks a lease and its links to its places.
func (c *checker) lease(r *record) {
	s := c.s
	c.name, c.id = r.owner, 0
	c.require(r.ttl > 0 && r.ttl <= MaxTTL && r.renewed <= s.clock && r.deadline > s.clock &&
		r.deadline <= s.clock.Add(r.ttl), "a lease ends at an impossible time")
	c.require(r.lockDelay == 0 || r.explicit && r.lockDelay > 0 && r.lockDelay < r.ttl, "a lease has an impossible lock delay")
	c.require(r.explicit || r.places != "", "an implicit lease has no place")
	together, linked := !r.explicit && r.places.len() > 1, true
	var first, last place
	for id := range r.places.all() {
		p, found := s.places.Get(id)
		if last.id == 0 {
			first = p
		}
		linked = linked && found && p.lease == r.id && p.ended == NotEnded && id > last.id && p.together == together &&
			(!together || p.space == Locks && p.token == first.token && p.via == first.via && p.until == 0)
		last = p
	}
	c.require(linked, "places do not belong to their lease, or not to each other")
	if linked && together && first.token == 0 {
		c.require(!s.ready(s.boundTo(&first)), "several names leave a waiter waiting that they admit")
	}
}

// names checks the admission rule (property P1) and the order of the queue (P6). It also checks that
// the first waiter cannot be admitted (P7).
func (c *checker) names(k nameKey, n *name) {
	s := c.s
	c.name, c.id = k.name, 0
	holders, waiting, strictest, last := 0, 0, uint32(0), Token(0)
	for id := range s.holdersOf(k, n) {
		p, _ := s.places.Get(id)
		c.require(p.space == k.space && p.name == k.name && p.token > last,
			"holders are of other names, or their tokens do not rise")
		holders, last = holders+1, p.token
		if p.limit > 0 && (strictest == 0 || p.limit < strictest) {
			strictest = p.limit
		}
	}
	c.require(holders == n.holders && (holders > 0 || n.holder == 0), "a name has another number of holders")
	c.require(holders <= limitOf(strictest) && strictest == n.strictest, "a name has too many holders, or another limit")
	for id := range s.queue.of(k) {
		if p, _ := s.places.Get(id); waiting == 0 && !p.together {
			c.require(!n.admits(p.limit), "a name leaves a waiter waiting that it admits")
		}
		waiting++
	}
	c.require(waiting == n.waiting, "a name has another number of waiters")
	_, archived := s.archives.Get(n.archive)
	c.require((n.free == 0) == n.inUse() && max(n.free, n.archive) <= s.serial && archived == (n.archive != 0),
		"a name in use is free, or a free one in use, or it lacks its archive")
}

// derived compares what snapshots omit with what a restored state would have.
func (c *checker) derived() {
	b, s := newBuilder(), c.s
	b.s.clock = s.clock
	for r := range s.leases.Scan {
		b.lease(&r)
	}
	for _, p := range s.places.Scan {
		b.place(&p)
	}
	for _, list := range s.archives.Scan {
		b.archive(list)
	}
	for i, names := range s.names {
		for key, n := range names.Scan {
			b.name(nameKey{Locks + Space(i), key}, &n)
		}
	}
	for lock, r := range s.rounds.Scan {
		b.rounds(lock, &r)
	}
	for name, v := range s.stored.Scan {
		b.stored(name, &v)
	}
	b.addDeadlines()
	again := b.s
	for e := range s.recent.all() {
		c.require(s.recent.find(e.lease) != nil, "a recent end is in no chain")
	}
	c.require(s.used == again.used, "totals are %+v and should be %+v", s.used, again.used)
	c.require(maps.Equal(s.accounts, again.accounts) && maps.Equal(s.roundsOf, again.roundsOf) &&
		maps.Equal(s.storedOf, again.storedOf), "API keys have %v, %v and %v, not %v, %v and %v", s.accounts, s.roundsOf,
		s.storedOf, again.accounts, again.roundsOf, again.storedOf)
	same(c, "deadlines", s.deadlines, again.deadlines)
	same(c, "queues", s.queue.BTreeG, again.queue.BTreeG)
	same(c, "holders", s.holders.BTreeG, again.holders.BTreeG)
	same(c, "tagged holders", s.tagged.BTreeG, again.tagged.BTreeG)
	same(c, "limits", s.limits.BTreeG, again.limits.BTreeG)
	same(c, "places of ended grants", s.kept, again.kept)
	same(c, "rounds", s.oldRounds, again.oldRounds)
	c.require(slices.Equal(s.free.Keys(), again.free.Keys()) && slices.Equal(s.free.Values(), again.free.Values()),
		"the order of free names is wrong")
}

func same[T comparable](c *checker, what string, got, want *btree.BTreeG[T]) {
	c.require(slices.Equal(got.Items(), want.Items()), "the order of %s is wrong", what)
}
