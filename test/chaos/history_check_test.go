package chaos_test

import (
	"testing"
	"time"
)

func TestCheckTokens_LaterGrantHasSmallerToken_IsViolation(t *testing.T) {
	begun := time.Now()
	at := func(seconds int) time.Time { return begun.Add(time.Duration(seconds) * time.Second) }
	for name, c := range map[string]struct {
		asked int // of the second grant; the first one is answered at 1
		token uint64
		wrong int
	}{
		"rises":            {asked: 2, token: 8},
		"falls":            {asked: 2, token: 6, wrong: 1},
		"asked in between": {asked: 0, token: 6},
		"twice":            {asked: 0, token: 7, wrong: 1},
	} {
		h := newHistory()
		h.grants = []*grant{{name: "a", token: 7, asked: at(0), from: at(1)}, {name: "b", token: c.token, asked: at(c.asked),
			from: at(3)}}
		if h.checkTokens(); len(h.violations) != c.wrong {
			t.Errorf("%s: %q", name, h.violations)
		}
	}
}
