package locks

import (
	"testing"
	"time"
)

func TestSafeUntil_CountsFromSendTimeWithMargin(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for _, c := range []struct{ remaining, ttl, sent, now, want time.Duration }{
		{15 * s, 15 * s, 0, 0, 15*s - 30*ms},
		{15 * s, 15 * s, 100 * s, 100*s + 40*ms, 15*s - 70*ms},
		{1 * s, 1 * s, 0, 0, 995 * ms}, // at least 5 ms
		{1 * s, 24 * time.Hour, 0, 0, 0},
		{3 * s, 3 * s, 0, 4 * s, 0},
		{0, 15 * s, 0, 0, 0},
		{-1, 15 * s, 0, 0, 0},
	} {
		if got := max(0, computeSafeDeadline(c.remaining, c.ttl, c.sent)-c.now); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
	// The margin covers two clocks that each drift by 0.1%.
	for _, ttl := range []time.Duration{s, 15 * s, time.Hour, 24 * time.Hour} {
		if safetyMargin(ttl) < ttl/500 || safetyMargin(ttl) < 5*ms {
			t.Errorf("margin of %v: %v", ttl, safetyMargin(ttl))
		}
	}
}
