package replica

import (
	"testing"
	"time"
)

// Boot mostly extrapolates from Go's clock instead of reading the system clock. If it went too long without a real
// reading, or missed a pause, leases would last too long.
func TestSystemClock_Boot_TracksMonotonic(t *testing.T) {
	clock := SystemClock{}
	asleep := readSuspendedTime()
	for end := time.Now().Add(50 * time.Millisecond); time.Now().Before(end); {
		before := clock.Monotonic()
		got := clock.SinceBoot() - asleep
		after := clock.Monotonic()
		const tolerance = 3 * time.Millisecond // monotonicCacheTTL plus suspendNoiseThreshold plus a margin
		if got < before-tolerance || got > after+tolerance {
			t.Fatalf("Boot returns %v between two readings of %v and %v", got, before, after)
		}
	}
}
