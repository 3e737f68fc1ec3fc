package lease

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"time"
)

// TestCheckFindsWhatIsBroken: an invariant that Check does not see is no invariant. Each case
// breaks one thing in a state that has something of every kind.
func TestCheckFindsWhatIsBroken(t *testing.T) {
	firstLease := func(s *State) record {
		for r := range s.leases.Scan {
			return r
		}
		return record{}
	}
	firstPlace := func(s *State) place {
		for _, p := range s.places.Scan {
			return p
		}
		return place{}
	}
	doc := nameKey{Locks, "doc"}
	for _, c := range []struct {
		name string
		harm func(*State)
	}{
		{"clock below zero", func(s *State) { s.clock = -1 }},
		{"token out of bounds", func(s *State) { s.token = 1 << 60 }},
		{"lease past its deadline", func(s *State) { s.clock += Time(20 * time.Second) }},
		{"lease under another ID", func(s *State) { r := firstLease(s); r.id = id("stranger"); s.leases.Set(r) }},
		{"lease without a deadline in the order", func(s *State) { r := firstLease(s); s.deadlines.Delete(deadline{at: r.deadline, lease: r.id}) }},
		{"lease that outlives its ttl", func(s *State) { r := firstLease(s); s.prolong(&r, r.ttl+1) }},
		{"lease without a ttl", func(s *State) { r := firstLease(s); r.ttl = 0; s.leases.Set(r) }},
		{"lease ended with its deadline", func(s *State) { s.leases.Delete(firstLease(s).id) }},
		{"lease with a place of nobody", func(s *State) {
			r := firstLease(s)
			r.explicit, r.places = true, r.places.with(1<<40)
			s.leases.Set(r)
		}},
		{"lease with one place twice", func(s *State) {
			r := firstLease(s)
			r.explicit, r.places = true, r.places+r.places
			s.leases.Set(r)
		}},
		{"implicit lease without a place", func(s *State) { r := firstLease(s); r.places = ""; s.leases.Set(r) }},
		{"place kept under another number", func(s *State) { s.places.Set(1<<40, firstPlace(s)) }},
		{"place from the future", func(s *State) { s.serial = 0 }},
		{"token from the future", func(s *State) { s.token = firstToken }},
		{"place at another name", func(s *State) { p := firstPlace(s); p.name = "elsewhere"; s.places.Set(p.id, p) }},
		{"place in no space", func(s *State) { p := firstPlace(s); p.space = 9; s.places.Set(p.id, p) }},
		{"place taken for ever", func(s *State) { p := firstPlace(s); p.until = maxClock; s.places.Set(p.id, p) }},
		{"place of another lease", func(s *State) {
			p := s.nextWaiter(doc)
			p.lease = id("a")
			s.places.Set(p.id, p)
		}},
		{"deadline of nothing", func(s *State) { s.deadlines.Set(deadline{at: maxClock, place: 77}) }},
		{"holder lost", func(s *State) { n := s.name(doc); n.holders--; s.setName(doc, n) }},
		{"free name with the holder of another", func(s *State) {
			s.setName(nameKey{Locks, "nowhere"}, name{holder: s.name(doc).holder})
		}},
		{"holder twice", func(s *State) {
			s.holders.Set(namedPlace{doc, s.name(doc).holder})
		}},
		{"holders out of order", func(s *State) {
			n := s.name(doc)
			second := s.holders.first(doc)
			s.holders.Delete(namedPlace{doc, second})
			s.holders.Set(namedPlace{doc, n.holder})
			n.holder = second
			s.setName(doc, n)
		}},
		{"holder beyond a limit", func(s *State) { p, _ := s.places.Get(s.name(doc).holder); p.limit = 1; s.places.Set(p.id, p) }},
		{"strictest limit forgotten", func(s *State) { n := s.name(doc); n.strictest = 0; s.setName(doc, n) }},
		{"looser limit forgotten", func(s *State) { s.limits.PopMin() }},
		{"kept place forgotten", func(s *State) { s.kept.PopMin() }},
		{"waiter lost", func(s *State) { n := s.name(doc); n.waiting = 0; s.setName(doc, n) }},
		{"waiter that could hold", func(s *State) {
			p := s.nextWaiter(doc)
			p.limit = 0
			s.places.Set(p.id, p)
		}},
		{"waiter in no queue", func(s *State) { p := s.nextWaiter(doc); s.queue.Delete(namedPlace{doc, p.id}) }},
		{"waiter for a name that nobody knows", func(s *State) { s.queue.Set(namedPlace{nameKey{Locks, "nowhere"}, 1}) }},
		{"free name in use", func(s *State) { s.free.Set(1, doc) }},
		{"free name lost", func(s *State) { s.free.PopMin() }},
		{"counts", func(s *State) { s.used.waiting++ }},
		{"bytes", func(s *State) { s.used.bytes++ }},
		{"recent end from the future", func(s *State) { s.recent.add(recentEnd{at: s.clock + 1, reason: Expired}) }},
		{"recent ends out of order", func(s *State) { s.recent.add(recentEnd{reason: Expired}) }},
		{"recent end in no chain", func(s *State) { clear(s.recent.heads) }},
		{"several locks at once, one held alone", func(s *State) {
			s.grant([]place{s.nextWaiter(nameKey{Locks, "further"})})
		}},
		{"several locks at once, one forgotten", func(s *State) {
			p := s.nextWaiter(nameKey{Locks, "further"})
			p.together = false
			s.places.Set(p.id, p)
		}},
		{"session from the future", func(s *State) { s.session = 0 }},
		{"archive lost", func(s *State) { s.archives.PopMin() }},
		{"archive of no name", func(s *State) { s.archives.Set(1, "") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			populate(r)
			r.do(acquire("slots", "s1", limit(3)))
			r.do(acquire("slots", "s2", limit(4)))
			r.do(acquire("queue", "q1"))
			r.do(acquire("queue", "q2", wait))
			r.do(acquire("queue", "q3", wait))
			c.harm(r.s)
			err := r.s.Check()
			if err == nil {
				t.Fatal("not seen")
			}
			t.Log(err)
			if _, err := Restore(bytes.NewReader(snapshotBytes(t, r.s.Snapshot()))); err != nil && !errors.Is(err, ErrCorrupt) {
				t.Fatalf("a snapshot of it: %v", err)
			}
		})
	}
}

// TestReaderThatFailsIsNotCalledCorrupt: a failing disk is another trouble than a damaged file.
func TestReaderThatFailsIsNotCalledCorrupt(t *testing.T) {
	r := newRig(t)
	populate(r)
	whole := snapshotBytes(t, r.s.Snapshot())
	for _, at := range []int{len(snapshotMagic), len(snapshotMagic) + 1, len(whole) / 2, len(whole) - 2} {
		broken := io.MultiReader(bytes.NewReader(whole[:at]), iotest.ErrReader(errFull))
		if _, err := Restore(broken); !errors.Is(err, errFull) || errors.Is(err, ErrCorrupt) {
			t.Errorf("broken at %d: %v", at, err)
		}
	}
}
