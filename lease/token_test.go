package lease

import (
	"fmt"
	"testing"
)

// This test checks property P2 within one cluster, across everything that can happen to a state.
func TestTokens_IncreaseMonotonically(t *testing.T) {
	r := newFixture(t, func(s *Settings) { s.MaxIdleResources = 1 })
	last := firstToken
	grant := func(name, lease string) {
		t.Helper()
		got := r.wantHeld(r.do(acquire(name, lease)))
		if got.Token != last+1 {
			t.Fatalf("token %d after %d", got.Token, last)
		}
		last = got.Token
		r.do(release(name, lease))
	}
	grant("db", "a")
	r.restore()
	grant("db", "b")
	grant("x", "c")
	grant("y", "d") // "db" has been evicted by now
	grant("db", "e")
	settings := DefaultSettings()
	for _, floor := range []Token{0, 5, last, last + 100, maxToken + 1} {
		r.apply(Command{Op: OpConfigure, MinToken: floor, Settings: &settings})
		if floor > last && floor <= maxToken {
			last = floor
		}
		r.restore()
		grant("db", fmt.Sprint("f", floor))
	}
	if r.s.LastToken() != last {
		t.Fatalf("last token %d, want %d", r.s.LastToken(), last)
	}
}
