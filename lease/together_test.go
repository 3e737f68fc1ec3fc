package lease

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/btree"
)

func more(names ...string) option { return func(c *Command) { c.More = names } }

// most has as many names as one request may have.
var most = func() (names []string) {
	for i := range MaxTogether {
		names = append(names, fmt.Sprintf("n%02d", i))
	}
	return names
}()

// countQueue counts the comparisons in the queues from now on.
func (r *rig) countQueue() *int {
	steps, before := new(int), r.s.queue
	less := func(a, b namedPlace) bool { *steps++; return namedPlaceLess(a, b) }
	r.s.queue = placeSet{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
	before.Scan(func(p namedPlace) bool { r.s.queue.Set(p); return true })
	*steps = 0
	return steps
}

// TestTogether_WaitEnds_NamesTakenLock: a person reads which of the locks is taken.
func TestTogether_WaitEnds_NamesTakenLock(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("b", "other")))
	r.queued(r.do(acquire("a", "x", more("b", "c"), wait, attempt(1))), 1)
	for _, c := range []Command{acquire("a", "x", more("b", "c")), endWait("a", "x", 1)} {
		if got := r.do(c); got.NameIndex != 1 || len(got.Holders) != 1 {
			t.Errorf("%+v", got)
		}
	}
}

func TestTogether_OneNameTaken_HoldsNothing(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("b", "other")))
	got := r.want(r.do(acquire("a", "x", more("b", "c"))), LockHeld)
	if len(got.Holders) != 1 || got.Holders[0].Owner != "other" {
		t.Errorf("%+v", got)
	}
	r.queued(r.do(acquire("a", "x", more("b", "c"), wait)), 1)
	r.wantHolders("a")
	if got := r.want(r.do(acquire("c", "try")), LockHeld); len(got.Holders) > 0 {
		t.Errorf("not explained: %+v", got)
	}
	r.queued(r.do(acquire("c", "later", wait)), 2) // a free name stays closed while its first waiter waits
	r.restore()
	r.want(r.do(release("b", "other")), OK)
	for _, name := range []string{"a", "b", "c"} {
		r.wantHolders(name, "x")
	}
	grant := r.held(r.do(acquire("a", "x", more("b", "c"), wait)))
	for _, p := range r.do(onLease(OpRenewLease, "x")).Places {
		if p.Token != grant.Token || p.Standing != Holding {
			t.Errorf("%+v has another grant than %d", p, grant.Token)
		}
	}
	r.want(r.do(release("c", "x")), OK) // ends them all
	r.wantHolders("a")
	r.wantHolders("c", "later")
	for _, name := range []string{"a", "b", "c"} {
		r.want(r.do(release(name, "x")), OK) // a repeat
	}
	r.want(r.do(acquire("a", "x", more("b", "c"))), LeaseEnded)
}

func TestTogether_WaiterLeaves_OpensAllNames(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("b", "other")))
	r.queued(r.do(acquire("a", "x", more("b", "c"), wait, attempt(1))), 1)
	r.queued(r.do(acquire("a", "next", wait)), 2)
	r.queued(r.do(acquire("c", "last", more("d"), wait)), 2)
	r.want(r.do(endWait("a", "x", 1)), WaitTimeout)
	r.wantHolders("a", "next")
	r.wantHolders("b", "other")
	r.wantHolders("d", "last")
	if n := r.s.Counts(); n.Waiters != 0 || n.Leases != 3 {
		t.Errorf("%+v", n)
	}
}

func TestTogether_ForcedRelease_EndsAll(t *testing.T) {
	r := newRig(t)
	token := r.held(r.do(acquire("a", "x", more("b"), ttl(time.Minute)))).Token
	r.want(r.do(force("b", token, because("why"))), OK)
	if got := r.want(r.do(renew("a", "x")), LeaseEnded); got.Reason != Forced {
		t.Errorf("%+v", got)
	}
	r.wantHolders("a", "x") // until its deadline, or its own release
	r.want(r.do(release("a", "x")), OK)
	r.wantHolders("a")
	r.wantHolders("b")
	r.want(r.do(release("b", "x")), OK)
}

func TestTogether_WrongRequest_IsRefused(t *testing.T) {
	r := newRig(t)
	r.do(create("s"))
	r.held(r.do(acquire("a", "x", more("b"))))
	for _, c := range []struct {
		command Command
		code    Code
	}{
		{acquire("a", "y", more("a")), InvalidName},
		{acquire("b", "y", more("a")), InvalidName},
		{acquire("c", "y", more("not/a/name")), InvalidName},
		{acquire("c", "y", more(slices.Repeat([]string{"d"}, MaxTogether)...)), InvalidName},
		{acquire("c", "y", more("d"), round("mon")), InvalidRound},
		{acquire("c", "y", more("d"), shared), InvalidLimit},
		{campaign("c", "y", more("d")), InvalidRequest},
		{acquire("c", "s", more("d")), LeaseMismatch},
		{acquire("a", "x"), LeaseMismatch},
		{acquire("a", "x", more("c")), LeaseMismatch},
		{acquire("c", "y", more("d", "e"), func(c *Command) { c.Account, c.Quota = "web", 2 }), QuotaExceeded},
	} {
		r.want(r.do(c.command), c.code)
	}
	r.held(r.do(acquire("c", "y", more("d", "e"), func(c *Command) { c.Account, c.Quota = "web", 3 })))
}

// TestTogether_LeaseHoldsOneOfThem_IsNotTold: a client uses one lease for a and b, and then for a alone. Neither the end
// of its first wait nor the sidecar of its first hold may say that it has both.
func TestTogether_LeaseHoldsOneOfThem_IsNotTold(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("b", "other", ttl(time.Hour))))
	r.queued(r.do(acquire("a", "x", more("b"), wait, attempt(1))), 1)
	r.queued(r.do(acquire("a", "x", more("b"), wait, attempt(2))), 1)
	r.want(r.do(endWait("a", "x", 2)), WaitTimeout)
	r.held(r.do(acquire("a", "x", attempt(3))))
	if got := r.want(r.do(endWait("a", "x", 1)), OK); got.Standing != Waiting || got.Token != 0 {
		t.Errorf("the end of the first wait: %+v", got)
	}
	c := Command{Op: OpKeepAlive, Renewals: []Renewal{renewal("a", "x", attempt(1), hold), renewal("a", "x", attempt(3), hold)}}
	if got := r.do(c).Kept; got[0].Code != LeaseMismatch || got[1].Standing != Holding {
		t.Errorf("%+v", got)
	}
}

// TestTogether_WithdrawnByFirstName_FreesAll: no caller can forget a name, because the end of an attempt has only the
// first one.
func TestTogether_WithdrawnByFirstName_FreesAll(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("a", "x", more("b", "c"), attempt(1), ttl(time.Hour))))
	r.want(r.do(disconnect("a", "x", 1)), OK)
	for _, name := range []string{"a", "b", "c"} {
		r.wantHolders(name)
	}
}

func TestTogether_WithdrawnAfterForcedRelease_FreesAll(t *testing.T) {
	r := newRig(t)
	token := r.held(r.do(acquire("a", "x", more("b"), attempt(1), ttl(time.Hour)))).Token
	r.want(r.do(force("b", token, because("why"))), OK)
	r.want(r.do(disconnect("a", "x", 1)), LeaseEnded) // nobody was told of the grant
	for _, name := range []string{"a", "b"} {
		r.wantHolders(name)
	}
}

// TestTogether_ResumedElsewhere_LeavesFirstSidecar: a sidecar that stops waits for the places taken
// through it.
func TestTogether_ResumedElsewhere_LeavesFirstSidecar(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("a", "x", more("b", "c"), attempt(1))))
	r.held(r.do(acquire("a", "x", more("b", "c"), attempt(2), from(r.openSession("n2")))))
	if before, after := r.s.takenVia("n1"), r.s.takenVia("n2"); before != 0 || after != 3 {
		t.Errorf("%d places through the first sidecar, %d through the second", before, after)
	}
}

// TestTogether_RepeatedAgainAndAgain_OpensFreeName: a free name stays closed for little more than a minute.
func TestTogether_RepeatedAgainAndAgain_OpensFreeName(t *testing.T) {
	r := newRig(t)
	r.held(r.do(acquire("b", "other", ttl(time.Hour))))
	ask, next := acquire("a", "x", more("b"), wait), acquire("a", "next", wait)
	for range 14 {
		r.want(r.do(ask), OK)
		r.queued(r.do(next), 2)
		r.do(onLease(OpRenewLease, "x"))
		r.do(Command{Op: OpKeepAlive, Renewals: []Renewal{renewal("a", "x", hold)}})
		r.pass(5 * time.Second)
	}
	r.held(r.do(next))
	r.want(r.do(ask), LeaseEnded)
}

// TestTogether_KeepAlive_CostsAsMuchAsOneLock counts the comparisons in the queues. A sidecar renews up to
// 1,024 requests with one command, and each position takes a search.
func TestTogether_KeepAlive_CostsAsMuchAsOneLock(t *testing.T) {
	cost := func(names []string) int {
		r := newRig(t)
		steps := r.countQueue()
		r.held(r.do(acquire(names[0], "holder", ttl(time.Hour))))
		c := Command{Op: OpKeepAlive}
		for i := range 50 {
			r.queued(r.do(acquire(names[0], fmt.Sprint(i), more(names[1:]...), wait)), i+1)
			c.Renewals = append(c.Renewals, renewal(names[0], fmt.Sprint(i), hold))
		}
		before := *steps
		r.s.Apply(r.index+1, r.term, Entry{Term: r.term, Now: r.now, Commands: []Command{r.number(c)}})
		return *steps - before
	}
	if one, many := cost(most[:1]), cost(most); many > 2*one {
		t.Errorf("%d comparisons for %d locks each, %d for one", many, len(most), one)
	}
}

// TestTogether_BusyLocks_GetTheirTurn: single requests never stop, and each lock has a queue of its own.
// The request for both is served after those that came before it.
func TestTogether_BusyLocks_GetTheirTurn(t *testing.T) {
	r := newRig(t)
	names := []string{"a", "b"}
	queues, made := map[string][]string{}, 0
	enter := func(name string) {
		made++
		lease := fmt.Sprint("s", made)
		r.want(r.do(acquire(name, lease, wait, ttl(time.Hour))), OK)
		queues[name] = append(queues[name], lease)
	}
	for i := range 12 {
		enter(names[min(i%4, 1)]) // three times as many wait for b
	}
	r.want(r.do(acquire("a", "x", more("b"), wait, ttl(time.Hour))), OK)
	before := made
	for turn := 0; ; turn++ {
		if p, _ := r.s.PlaceOf(Locks, "a", id("x")); p == Holding {
			break
		}
		if turn > before {
			t.Fatal("later requests for one lock keep it out")
		}
		for _, name := range names {
			enter(name)
			if first := queues[name][0]; r.s.name(nameKey{Locks, name}).holders > 0 {
				r.want(r.do(release(name, first)), OK)
				queues[name] = queues[name][1:]
			}
		}
	}
	r.wantHolders("b", "x")
}

// TestTogether_RandomRequests_AreServedInOrder: each request holds all of its locks or none. As long as
// anybody waits, somebody holds, and nobody gets a lock before an earlier request that needs it.
func TestTogether_RandomRequests_AreServedInOrder(t *testing.T) {
	const requests = 150
	for seed := range uint64(30) {
		r, random := newRig(t), rand.New(rand.NewPCG(seed, 0))
		names := map[string][]string{}
		var open []string // leases in the order of their requests
		holds := func(lease, name string) bool {
			for serial := range r.holders(name) {
				if p, _ := r.s.places.Get(serial); p.lease == id(lease) {
					return true
				}
			}
			return false
		}
		for made := 0; made < requests || len(open) > 0; {
			if made < requests && random.IntN(2) == 0 {
				var some []string
				for i := range 8 {
					if random.IntN(3) == 0 {
						some = append(some, fmt.Sprint("n", i))
					}
				}
				if len(some) > 0 {
					made++
					lease := fmt.Sprint("l", made)
					r.want(r.do(acquire(some[0], lease, more(some[1:]...), wait, ttl(time.Hour))), OK)
					names[lease], open = some, append(open, lease)
				}
				continue
			}
			i := slices.IndexFunc(open, func(lease string) bool { return holds(lease, names[lease][0]) })
			if i < 0 && len(open) > 0 {
				t.Fatalf("seed %d: deadlock of %d requests", seed, len(open))
			}
			if random.IntN(10) == 0 && len(open) > 0 {
				i = random.IntN(len(open)) // maybe one that waits
			}
			if i >= 0 {
				r.want(r.do(release(names[open[i]][0], open[i])), OK)
				open = slices.Delete(open, i, i+1)
			}
			wanted := map[string]bool{} // by a request that waits
			for _, lease := range open {
				for _, name := range names[lease] {
					switch held := holds(lease, name); {
					case held != holds(lease, names[lease][0]):
						t.Fatalf("seed %d: %s holds only some of %v", seed, lease, names[lease])
					case held && wanted[name]:
						t.Fatalf("seed %d: %s overtook an earlier request for %s", seed, lease, name)
					case !held:
						wanted[name] = true
					}
				}
			}
		}
	}
}

// TestTogether_ManyExpireAtOnce_CostAsMuchAsOne: a sidecar crashes, and its requests end while another one stays first in
// the queues. The work for each place must not grow with the number of names.
func TestTogether_ManyExpireAtOnce_CostAsMuchAsOne(t *testing.T) {
	const waiters = 100
	cost := func(names []string) int {
		r := newRig(t)
		r.held(r.do(acquire(names[len(names)-1], "holder", ttl(time.Hour))))
		r.queued(r.do(acquire(names[0], "first", more(names[1:]...), wait, ttl(time.Hour))), 1)
		for i := range waiters {
			r.queued(r.do(acquire(names[0], fmt.Sprint("w", i), more(names[1:]...), wait)), i+2)
		}
		r.later(5 * time.Second)
		r.do(Command{Op: OpKeepAlive, Renewals: []Renewal{renewal(names[0], "first")}})
		r.later(6 * time.Second)
		steps := r.countQueue()
		r.s.Apply(r.index+1, r.term, Entry{Term: r.term, Now: r.now})
		return *steps / len(names) / waiters
	}
	if one, many := cost(most[:1]), cost(most); many > 3*one {
		t.Errorf("%d comparisons for each place with %d names, %d with one", many, len(most), one)
	}
}

// TestTogether_Repeated_CostsAsMuchAsOneLock: a repeat by a waiter needs its position in the first queue only.
func TestTogether_Repeated_CostsAsMuchAsOneLock(t *testing.T) {
	cost := func(names []string) int {
		r := newRig(t)
		r.held(r.do(acquire(names[0], "holder", ttl(time.Hour))))
		for i := range 50 {
			r.queued(r.do(acquire(names[0], fmt.Sprint(i), more(names[1:]...), wait)), i+1)
		}
		c := r.number(acquire(names[0], "25", more(names[1:]...), wait))
		steps := r.countQueue()
		r.s.Apply(r.index+1, r.term, Entry{Term: r.term, Now: r.now, Commands: []Command{c}})
		return *steps
	}
	if one, many := cost(most[:1]), cost(most); many > 3*one {
		t.Errorf("%d comparisons with %d names, %d with one", many, len(most), one)
	}
}

// The result of a resume confirms every name of the request, so the lease must hold exactly those.
func TestResume_OtherNames_IsRejected(t *testing.T) {
	r := newRig(t)
	both := acquire("a", "x", attempt(1))
	both.More = []string{"b"}
	r.held(r.do(both))
	r.held(r.do(acquire("c", "y", limit(3), attempt(1))))
	for _, c := range []struct {
		lease, names string
		want         Code
		limit        uint32
	}{
		{"x", "a b", OK, 1}, {"y", "c", OK, 3},
		{"x", "a", LeaseMismatch, 0}, {"x", "b", LeaseMismatch, 0}, {"x", "a c", LeaseMismatch, 0}, {"y", "c d", LeaseMismatch, 0},
	} {
		names := strings.Fields(c.names)
		k := Renewal{Space: Locks, Name: names[0], More: names[1:], Lease: id(c.lease), Attempt: 2, Hold: true}
		got := r.do(Command{Op: OpResume, Renewals: []Renewal{k}}).Kept[0]
		if got.Code != c.want || got.Limit != c.limit || (got.Owner == c.lease) != (c.want == OK) {
			t.Errorf("lease %s resumes %v: %+v", c.lease, names, got)
		}
	}
}
