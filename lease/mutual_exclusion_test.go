package lease

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// This test runs random commands on a few leases and checks mutual exclusion using only the results that callers
// receive. Unlike the reference model of [TestStateMachine_RandomHistory_MatchesReferenceModel], it knows nothing
// about how the state machine works, so the two cannot share a misconception.
func TestMutualExclusion_RandomHistory_HoldsForCallers(t *testing.T) {
	for _, seed := range testenv.Seeds(t, testenv.NumCases(200, 3000)) {
		if b := newExclusionChecker(t, seed); !b.run() {
			for _, line := range b.log {
				t.Log(line)
			}
			t.Fatalf("seed %d", seed)
		}
	}
}

type exclusionChecker struct {
	*fixture
	random      *rand.Rand
	leases      []string
	ttls        []time.Duration
	lastAcquire map[ID]Command // the last acquire of each lease
	held        map[grantKey]observedGrant
	log         []string
}

// grantKey identifies a lease and a lock that its caller was notified of holding.
type grantKey struct {
	lease ID
	name  string
}

type observedGrant struct {
	token Token
	until ClusterTime
	limit uint32
}

func newExclusionChecker(t *testing.T, seed uint64) *exclusionChecker {
	random := rand.New(rand.NewPCG(seed, 1))
	b := &exclusionChecker{fixture: newFixture(t, func(s *Settings) { s.MaxWaiters = 4 }), random: random,
		leases:      []string{"x", "y", "z", "explicit"}[:2+random.IntN(3)],
		ttls:        []time.Duration{15 * time.Second, MaxTTL}[random.IntN(2):],
		lastAcquire: map[ID]Command{}, held: map[grantKey]observedGrant{}}
	return b
}

func oneOf[T any](b *exclusionChecker, list ...T) T { return list[b.random.IntN(len(list))] }

func (b *exclusionChecker) run() bool {
	for range 60 {
		if b.random.IntN(4) == 0 {
			b.advance(oneOf(b, time.Second, 5*time.Second, 11*time.Second, time.Minute, TombstoneTTL+time.Minute))
		}
		c := b.nextCommand()
		if c.Op == 0 {
			continue
		}
		got := b.do(c)
		b.log = append(b.log, fmt.Sprintf("%v %s -> %q standing %d token %d left %v", time.Duration(b.now), formatCommand(&c), got.Code,
			got.State, got.Token, got.RemainingTTL))
		b.observe(&c, &got)
		for _, name := range []string{"a", "b", "c"} {
			if n, allowed := b.countHolders(name); n > allowed {
				b.log = append(b.log, fmt.Sprintf("%d believe to hold %s, %d may: %+v", n, name, allowed, b.held))
				return false
			}
		}
		if b.random.IntN(15) == 0 {
			b.restore()
		}
	}
	b.tick(25 * time.Hour)
	b.tick(25 * time.Hour)
	return b.s.claims.Len()+b.s.deadlines.Len()+b.s.waiters.Len() == 0
}

// nextCommand returns a random command, or the zero value to skip a step.
func (b *exclusionChecker) nextCommand() Command {
	lease := oneOf(b, b.leases...)
	names := oneOf(b, []string{"a"}, []string{"b"}, []string{"c"}, []string{"a", "b"}, []string{"b", "c"}, []string{"a", "c"},
		[]string{"a", "b", "c"})
	try := uint64(b.random.IntN(4))
	switch b.random.IntN(16) {
	case 0, 1, 2, 3:
		c := acquire(names[0], lease, extraNames(names[1:]...), attempt(try))
		c.TTL, c.Wait = oneOf(b, b.ttls...), b.random.IntN(4) > 0
		if len(names) == 1 {
			c.HolderLimit = oneOf[uint32](b, 1, 1, 1, 0, 2)
		}
		return c
	case 4, 5: // the caller retries
		c := b.lastAcquire[id(lease)]
		c.AcquireAttemptID = try
		return c
	case 6, 7:
		c := release(names[len(names)-1], lease)
		for serial := range b.holders(c.Name) {
			if p, _ := b.s.claims.Get(serial); p.lease == c.Lease && b.random.IntN(3) > 0 {
				c.Token = p.token
			}
		}
		c.JobNotStarted = !b.assumesHeld(c.Lease) && b.random.IntN(3) == 0
		return c
	case 8, 9:
		last, asked := b.lastAcquire[id(lease)]
		if !asked {
			return Command{}
		}
		switch b.random.IntN(4) {
		case 0: // the sidecar does not know what its renewals have reported to the caller
			return endWait(last.Name, lease, try)
		case 1:
			return detach(last.Name, lease, try)
		}
		c := disconnect(last.Name, lease, try)
		c.GrantDelivered, c.SupersedesEarlierAttempts = b.assumesHeld(c.Lease), oneOf(b, false, true)
		return c
	case 10, 11, 12:
		holders := slices.Collect(b.holders(names[0]))
		if len(holders) == 0 {
			return Command{}
		}
		p, _ := b.s.claims.Get(oneOf(b, holders...))
		return forceRelease(names[0], p.token, withMessage("why"), func(c *Command) { c.FreeImmediately = oneOf(b, false, false, true) })
	case 13:
		return onLease(OpRenewLease, lease)
	case 14:
		c := onLease(OpRevokeLease, lease)
		c.ForceRelease = oneOf(b, false, true)
		return c
	}
	if lease == "explicit" {
		return create(lease, ttl(MaxTTL))
	}
	last, asked := b.lastAcquire[id(lease)]
	if !asked || last.AcquireAttemptID == 0 {
		return Command{}
	}
	renewed := renewal(last.Name, lease, attempt(last.AcquireAttemptID))
	renewed.IsHold = oneOf(b, false, true)
	return Command{Op: OpKeepAlive, Renewals: []Renewal{renewed}}
}

// observe records what the caller concludes from a result.
func (b *exclusionChecker) observe(c *Command, got *Result) {
	if c.Op == OpAcquire && got.Code != LeaseMismatch { // a caller withdraws only what it requested
		b.lastAcquire[c.Lease] = *c
	}
	holds := got.Code == OK && got.State == ClaimHolding
	switch {
	case got.Code == OK && c.Op == OpRelease:
		b.dropGrants(func(k grantKey, t observedGrant) bool {
			return k.lease == c.Lease && (k.name == c.Name || got.Token == 0 || t.token == got.Token)
		})
	case c.Op == OpForceRelease && c.FreeImmediately: // unsafe: the holder may not know yet
		b.dropGrants(func(_ grantKey, t observedGrant) bool { return t.token == c.Token })
	case c.Op == OpRevokeLease && !c.ForceRelease, c.Op == OpDisconnect && c.GrantDelivered:
		b.dropGrants(func(k grantKey, _ observedGrant) bool { return k.lease == c.Lease })
	case holds && (c.Op == OpAcquire || c.Op == OpEndWait):
		asked := b.lastAcquire[c.Lease]
		for _, name := range asked.Names() {
			b.held[grantKey{c.Lease, name}] = observedGrant{got.Token, b.s.clock.Add(got.RemainingTTL), got.HolderLimit}
		}
	case got.Code == OK && c.Op == OpRenewLease:
		for _, p := range got.Claims {
			if k := (grantKey{c.Lease, p.Name}); p.State == ClaimHolding && b.held[k].token > 0 {
				b.held[k] = observedGrant{p.Token, b.s.clock.Add(got.RemainingTTL), b.held[k].limit}
			}
		}
	case c.Op == OpKeepAlive && c.Renewals[0].IsHold && got.Renewals[0].State == ClaimHolding: // the sidecar notifies its client
		kept := got.Renewals[0]
		last := b.lastAcquire[c.Renewals[0].Lease]
		for _, name := range last.Names() {
			b.held[grantKey{last.Lease, name}] = observedGrant{kept.Token, b.s.clock.Add(kept.RemainingTTL), b.limitOf(name, kept.Token)}
		}
	}
}

// limitOf returns the limit of the holder with a token.
func (b *exclusionChecker) limitOf(name string, token Token) uint32 {
	for _, h := range b.s.Query(Query{Type: QueryResource, Kind: KindLock, Name: name}).Resource.Holders {
		if h.Token == token {
			return h.HolderLimit
		}
	}
	return 1
}

func (b *exclusionChecker) dropGrants(which func(grantKey, observedGrant) bool) {
	maps.DeleteFunc(b.held, which)
}

func (b *exclusionChecker) assumesHeld(lease ID) bool {
	for k, t := range b.held {
		if k.lease == lease && t.until > b.s.clock {
			return true
		}
	}
	return false
}

// countHolders returns how many callers assume that they hold a lock, and how many their limits allow.
func (b *exclusionChecker) countHolders(name string) (n, allowed int) {
	allowed = MaxHolders
	for k, t := range b.held {
		if k.name == name && t.until > b.s.clock {
			n, allowed = n+1, min(allowed, effectiveHolderLimit(t.limit))
		}
	}
	return n, allowed
}
