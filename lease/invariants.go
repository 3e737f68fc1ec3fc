package lease

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidwall/btree"
)

// CheckInvariants verifies every invariant of the state and returns the violations. It takes time proportional to the
// size of the state and is meant for tests and recovery.
func (s *State) CheckInvariants() error {
	c := &checker{s: s}
	c.checkTables()
	c.checkDerived()
	return errors.Join(c.violations...)
}

const maxViolations = 8 // maximum number of violations reported

type checker struct {
	s          *State
	violations []error

	name string // name and id identify the row being checked
	id   uint64
}

// require records a violation unless ok is true. Calls made once per row pass no args, to keep them cheap.
func (c *checker) require(ok bool, format string, args ...any) {
	if !ok && len(c.violations) < maxViolations {
		c.violations = append(c.violations, fmt.Errorf("%q, %d: "+format, append([]any{c.name, c.id}, args...)...))
	}
}

// checkTables verifies the tables and the references between them. Restore also runs it.
func (c *checker) checkTables() {
	s := c.s
	c.require(s.clock >= 0 && s.clock <= maxClock && s.token <= 2*maxToken, "clock %d or token %d out of bounds", s.clock,
		s.token)
	latest := Time(0)
	for e := range s.tombstones.all() {
		c.require(e.reason != NotEnded && e.at >= latest && e.at <= s.clock, "tombstones are out of order")
		latest = e.at
	}
	liveClaims, resourceClaims, archives := 0, 0, map[uint64]bool{} // claims counted by lease and by resource
	for _, cl := range s.claims.Scan {
		c.checkClaim(&cl)
		if cl.endReason == NotEnded {
			liveClaims++
		}
	}
	for r := range s.leases.Scan {
		c.checkLease(&r)
		liveClaims -= r.claims.len()
	}
	for i, resources := range s.resources {
		for key, res := range resources.Scan {
			c.checkResource(resourceKey{Locks + Space(i), key}, &res)
			resourceClaims += res.holders + res.waiting
			archives[res.archive] = true
		}
	}
	c.require(liveClaims == 0 && resourceClaims == s.claims.Len(), "%d claims have no lease; resources have %d of %d claims",
		liveClaims, resourceClaims, s.claims.Len())
	delete(archives, 0)
	c.require(len(archives) == s.archives.Len(), "resource archives do not match the archive table")
	for lock, r := range s.rounds.Scan {
		c.name = lock
		c.require(r.expiresAt > s.clock && r.expiresAt <= s.clock.Add(RoundHistoryTTL), "round history expiry is out of range")
		c.require(r.earlier.len() < MaxRetainedRounds && (r.latest.Name == "" || r.latest.State != Running),
			"too many rounds, or a running round is in the history")
	}
	for name, v := range s.values.Scan {
		c.name = name
		c.require(v.version != 0 && v.version <= Version(s.token) && v.index <= s.index && len(v.data) <= MaxLockValueBytes,
			"a value is too large, or has a version or index from the future")
		c.require(v.grantToken == 0 || s.currentGrant(name, v.grantToken).id != 0,
			"a value outlived its grant")
	}
	for id, sess := range s.sessions.Scan {
		c.require(id <= s.lastSession && sess.lastUsed <= s.clock, "session %d is from the future", id)
	}
}

func (c *checker) checkClaim(cl *claim) {
	s := c.s
	c.name, c.id = cl.name, cl.id
	c.require(cl.space.valid() && cl.token <= s.token && cl.id <= s.serial && max(cl.grantedAt, cl.enqueuedAt, cl.endedAt) <= s.clock,
		"a claim has an invalid space, or a token, serial or time from the future")
	c.require(cl.expiresAt == 0 || cl.expiresAt > s.clock && cl.expiresAt <= s.clock.Add(MaxTTL), "claim expiry is out of range")
	if cl.endReason != NotEnded {
		c.require(cl.token > 0 && cl.expiresAt > 0, "a revoked claim has no token or never expires")
	} else {
		c.require(cl.expiresAt == 0 || cl.space == Locks && !cl.anyNotified(),
			"a claim expires before its lease, but is not an unacknowledged lock claim")
	}
}

// checkLease checks a lease and its references to its claims.
func (c *checker) checkLease(r *leaseRecord) {
	s := c.s
	c.name, c.id = r.owner, 0
	c.require(r.ttl > 0 && r.ttl <= MaxTTL && r.renewedAt <= s.clock && r.deadline > s.clock &&
		r.deadline <= s.clock.Add(r.ttl), "lease deadline is out of range")
	c.require(r.lockDelay == 0 || r.explicit && r.lockDelay > 0 && r.lockDelay < r.ttl, "lock delay is out of range")
	c.require(r.explicit || r.claims != "", "an implicit lease has no claim")
	multiLock, linked := !r.explicit && r.claims.len() > 1, true
	var first, last claim
	for id := range r.claims.all() {
		cl, found := s.claims.Get(id)
		if last.id == 0 {
			first = cl
		}
		linked = linked && found && cl.lease == r.id && cl.endReason == NotEnded && id > last.id && cl.multiLock == multiLock &&
			(!multiLock || cl.space == Locks && cl.token == first.token && cl.via == first.via && cl.expiresAt == 0)
		last = cl
	}
	c.require(linked, "claims are inconsistent with their lease or with each other")
	if linked && multiLock && first.token == 0 {
		c.require(!s.canGrant(s.siblings(&first)), "a grantable multi-lock waiter is still queued")
	}
}

// checkResource checks the admission rule (property P1), the order of the queue (P6), and that the first waiter
// cannot be granted (P7).
func (c *checker) checkResource(k resourceKey, res *resource) {
	s := c.s
	c.name, c.id = k.name, 0
	holders, waiting, minLimit, last := 0, 0, uint32(0), Token(0)
	for id := range s.holdersOf(k, res) {
		cl, _ := s.claims.Get(id)
		c.require(cl.space == k.space && cl.name == k.name && cl.token > last,
			"holders belong to another resource, or their tokens are not increasing")
		holders, last = holders+1, cl.token
		if cl.limit > 0 && (minLimit == 0 || cl.limit < minLimit) {
			minLimit = cl.limit
		}
	}
	c.require(holders == res.holders && (holders > 0 || res.firstHolder == 0), "holder count mismatch")
	c.require(holders <= effectiveLimit(minLimit) && minLimit == res.minLimit, "too many holders, or limit mismatch")
	for id := range s.queue.forResource(k) {
		if cl, _ := s.claims.Get(id); waiting == 0 && !cl.multiLock {
			c.require(!res.hasCapacity(cl.limit), "a grantable waiter is still queued")
		}
		waiting++
	}
	c.require(waiting == res.waiting, "waiter count mismatch")
	_, archived := s.archives.Get(res.archive)
	c.require((res.idleSerial == 0) == res.inUse() && max(res.idleSerial, res.archive) <= s.serial && archived == (res.archive != 0),
		"a resource has an inconsistent idle state, or its archive is missing")
}

// checkDerived compares the derived data, which snapshots omit, with what a restored state would contain.
func (c *checker) checkDerived() {
	b, s := newBuilder(), c.s
	b.s.clock = s.clock
	for r := range s.leases.Scan {
		b.indexLease(&r)
	}
	for _, cl := range s.claims.Scan {
		b.indexClaim(&cl)
	}
	for _, list := range s.archives.Scan {
		b.countArchive(list)
	}
	for i, resources := range s.resources {
		for key, res := range resources.Scan {
			b.indexResource(resourceKey{Locks + Space(i), key}, &res)
		}
	}
	for lock, r := range s.rounds.Scan {
		b.indexRounds(lock, &r)
	}
	for name, v := range s.values.Scan {
		b.countValue(name, &v)
	}
	b.addDeadlines()
	want := b.s
	for e := range s.tombstones.all() {
		c.require(s.tombstones.find(e.lease) != nil, "a tombstone is missing from the index")
	}
	c.require(s.used == want.used, "totals are %+v and should be %+v", s.used, want.used)
	c.require(maps.Equal(s.claimsByKey, want.claimsByKey) && maps.Equal(s.roundsByKey, want.roundsByKey) &&
		maps.Equal(s.valueBytesByKey, want.valueBytesByKey), "API keys have %v, %v and %v, not %v, %v and %v", s.claimsByKey, s.roundsByKey,
		s.valueBytesByKey, want.claimsByKey, want.roundsByKey, want.valueBytesByKey)
	requireSameItems(c, "deadlines", s.deadlines, want.deadlines)
	requireSameItems(c, "queues", s.queue.BTreeG, want.queue.BTreeG)
	requireSameItems(c, "holders", s.holders.BTreeG, want.holders.BTreeG)
	requireSameItems(c, "tagged holders", s.tagged.BTreeG, want.tagged.BTreeG)
	requireSameItems(c, "limits", s.limits.BTreeG, want.limits.BTreeG)
	requireSameItems(c, "revoked claims", s.revoked, want.revoked)
	requireSameItems(c, "rounds", s.roundExpiries, want.roundExpiries)
	c.require(slices.Equal(s.idle.Keys(), want.idle.Keys()) && slices.Equal(s.idle.Values(), want.idle.Values()),
		"index of idle resources is inconsistent")
}

func requireSameItems[T comparable](c *checker, what string, got, want *btree.BTreeG[T]) {
	c.require(slices.Equal(got.Items(), want.Items()), "index of %s is inconsistent", what)
}
