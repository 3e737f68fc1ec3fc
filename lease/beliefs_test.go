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

// TestHistory_Random_NoTwoBelieveToHold plays random calls of a few leases and remembers what each caller was
// told. Unlike the twin of [TestStateMachineIsLikeItsNaiveTwin], it knows nothing of how the state works, so both
// cannot have the same wrong idea.
func TestHistory_Random_NoTwoBelieveToHold(t *testing.T) {
	for range testenv.Cases(500, 3000) {
		seed := rand.Uint64()
		if b := newBeliefs(t, seed); !b.play() {
			for _, line := range b.log {
				t.Log(line)
			}
			t.Fatalf("seed %d", seed)
		}
	}
}

type beliefs struct {
	*rig
	random *rand.Rand
	leases []string
	ttls   []time.Duration
	asked  map[ID]Command // the last acquire of each lease
	held   map[belief]toldGrant
	log    []string
}

// belief is that of a caller who was told that its lease holds a name.
type belief struct {
	lease ID
	name  string
}

type toldGrant struct {
	token Token
	until Time
	limit uint32
}

func newBeliefs(t *testing.T, seed uint64) *beliefs {
	random := rand.New(rand.NewPCG(seed, 1))
	b := &beliefs{rig: newRig(t, func(s *Settings) { s.MaxWaiters = 4 }), random: random,
		leases: []string{"x", "y", "z", "explicit"}[:2+random.IntN(3)],
		ttls:   []time.Duration{15 * time.Second, MaxTTL}[random.IntN(2):],
		asked:  map[ID]Command{}, held: map[belief]toldGrant{}}
	return b
}

func any1[T any](b *beliefs, list ...T) T { return list[b.random.IntN(len(list))] }

func (b *beliefs) play() bool {
	for range 60 {
		if b.random.IntN(4) == 0 {
			b.later(any1(b, time.Second, 5*time.Second, 11*time.Second, time.Minute, RememberEnded+time.Minute))
		}
		c := b.command()
		if c.Op == 0 {
			continue
		}
		got := b.do(c)
		b.log = append(b.log, fmt.Sprintf("%v %s -> %q standing %d token %d left %v", time.Duration(b.now), show(&c), got.Code,
			got.Standing, got.Token, got.Remaining))
		b.learn(&c, &got)
		for _, name := range []string{"a", "b", "c"} {
			if n, allowed := b.holdersOf(name); n > allowed {
				b.log = append(b.log, fmt.Sprintf("%d believe to hold %s, %d may: %+v", n, name, allowed, b.held))
				return false
			}
		}
		if b.random.IntN(15) == 0 {
			b.restore()
		}
	}
	b.pass(25 * time.Hour)
	b.pass(25 * time.Hour)
	return b.s.places.Len()+b.s.deadlines.Len()+b.s.queue.Len() == 0
}

// command returns the next call, or none.
func (b *beliefs) command() Command {
	lease := any1(b, b.leases...)
	names := any1(b, []string{"a"}, []string{"b"}, []string{"c"}, []string{"a", "b"}, []string{"b", "c"}, []string{"a", "c"},
		[]string{"a", "b", "c"})
	try := uint64(b.random.IntN(4))
	switch b.random.IntN(16) {
	case 0, 1, 2, 3:
		c := acquire(names[0], lease, more(names[1:]...), attempt(try))
		c.TTL, c.Wait = any1(b, b.ttls...), b.random.IntN(4) > 0
		if len(names) == 1 {
			c.Limit = any1[uint32](b, 1, 1, 1, 0, 2)
		}
		return c
	case 4, 5: // the caller asks again
		c := b.asked[id(lease)]
		c.Attempt = try
		return c
	case 6, 7:
		c := release(names[len(names)-1], lease)
		for serial := range b.holders(c.Name) {
			if p, _ := b.s.places.Get(serial); p.lease == c.Lease && b.random.IntN(3) > 0 {
				c.Token = p.token
			}
		}
		c.Unused = !b.believes(c.Lease) && b.random.IntN(3) == 0
		return c
	case 8, 9:
		last, asked := b.asked[id(lease)]
		if !asked {
			return Command{}
		}
		switch b.random.IntN(4) {
		case 0: // the sidecar does not know what its renewals have told the caller
			return endWait(last.Name, lease, try)
		case 1:
			return detach(last.Name, lease, try)
		}
		c := disconnect(last.Name, lease, try)
		c.Told, c.Latest = b.believes(c.Lease), any1(b, false, true)
		return c
	case 10, 11, 12:
		holders := slices.Collect(b.holders(names[0]))
		if len(holders) == 0 {
			return Command{}
		}
		p, _ := b.s.places.Get(any1(b, holders...))
		return force(names[0], p.token, because("why"), func(c *Command) { c.Immediate = any1(b, false, false, true) })
	case 13:
		return onLease(OpRenewLease, lease)
	case 14:
		c := onLease(OpRevokeLease, lease)
		c.Force = any1(b, false, true)
		return c
	}
	if lease == "explicit" {
		return create(lease, ttl(MaxTTL))
	}
	last, asked := b.asked[id(lease)]
	if !asked || last.Attempt == 0 {
		return Command{}
	}
	renewed := renewal(last.Name, lease, attempt(last.Attempt))
	renewed.Hold = any1(b, false, true)
	return Command{Op: OpKeepAlive, Renewals: []Renewal{renewed}}
}

// learn records what the caller concludes from an answer.
func (b *beliefs) learn(c *Command, got *Result) {
	if c.Op == OpAcquire && got.Code != LeaseMismatch { // a caller withdraws only what it asked for
		b.asked[c.Lease] = *c
	}
	holds := got.Code == OK && got.Standing == Holding
	switch {
	case got.Code == OK && c.Op == OpRelease:
		b.forget(func(k belief, t toldGrant) bool {
			return k.lease == c.Lease && (k.name == c.Name || got.Token == 0 || t.token == got.Token)
		})
	case c.Op == OpForceRelease && c.Immediate: // unsafe: the holder may not know yet
		b.forget(func(_ belief, t toldGrant) bool { return t.token == c.Token })
	case c.Op == OpRevokeLease && !c.Force, c.Op == OpDisconnect && c.Told:
		b.forget(func(k belief, _ toldGrant) bool { return k.lease == c.Lease })
	case holds && (c.Op == OpAcquire || c.Op == OpEndWait):
		asked := b.asked[c.Lease]
		for _, name := range asked.Names() {
			b.held[belief{c.Lease, name}] = toldGrant{got.Token, b.s.clock.Add(got.Remaining), got.Limit}
		}
	case got.Code == OK && c.Op == OpRenewLease:
		for _, p := range got.Places {
			if k := (belief{c.Lease, p.Name}); p.Standing == Holding && b.held[k].token > 0 {
				b.held[k] = toldGrant{p.Token, b.s.clock.Add(got.Remaining), b.held[k].limit}
			}
		}
	case c.Op == OpKeepAlive && c.Renewals[0].Hold && got.Kept[0].Standing == Holding: // the sidecar tells its client
		kept := got.Kept[0]
		last := b.asked[c.Renewals[0].Lease]
		for _, name := range last.Names() {
			b.held[belief{last.Lease, name}] = toldGrant{kept.Token, b.s.clock.Add(kept.Remaining), b.limitOf(name, kept.Token)}
		}
	}
}

// limitOf returns the limit of the holder with a token.
func (b *beliefs) limitOf(name string, token Token) uint32 {
	for _, h := range b.s.Answer(Query{Kind: QueryName, Space: Locks, Name: name}).Info.Holders {
		if h.Token == token {
			return h.Limit
		}
	}
	return 1
}

func (b *beliefs) forget(which func(belief, toldGrant) bool) { maps.DeleteFunc(b.held, which) }

func (b *beliefs) believes(lease ID) bool {
	for k, t := range b.held {
		if k.lease == lease && t.until > b.s.clock {
			return true
		}
	}
	return false
}

// holdersOf returns how many callers believe to hold a name, and how many of them its limits allow.
func (b *beliefs) holdersOf(name string) (n, allowed int) {
	allowed = MaxHolders
	for k, t := range b.held {
		if k.name == name && t.until > b.s.clock {
			n, allowed = n+1, min(allowed, limitOf(t.limit))
		}
	}
	return n, allowed
}
