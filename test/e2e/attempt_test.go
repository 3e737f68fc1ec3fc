//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// An attempt is one run of a scenario with a time limit that cannot be made long, usually a TTL that the scenario has
// to outlast. A busy machine can make such a lease expire at any step, so the steps that rely on the lease report their
// failures to the attempt. All other steps, such as the checks of deadlines and tokens, report to the test.
type attempt struct {
	testing.TB
	factor time.Duration
	last   bool
}

// attemptFailed is the panic value that ends an attempt.
type attemptFailed struct{}

// Fatalf ends the attempt, and fails the test if it was the last one. It must be called from the test's goroutine.
func (a *attempt) Fatalf(format string, args ...any) {
	a.Helper()
	if a.last {
		a.TB.Fatalf(format, args...)
	}
	a.Logf("trying again, because the machine may be busy: "+format, args...)
	panic(attemptFailed{})
}

// scale returns d in the first attempt, and a multiple of d in later ones.
func (a *attempt) scale(d time.Duration) time.Duration { return a.factor * d }

// runAttempts runs a scenario until an attempt completes, each time with three times the TTL. A broken feature fails
// with every TTL, whereas a stall affects only those that are too short. An intermittent bug can also pass in a later
// attempt, so checks of safety must report to the test. With -timing, there is only one attempt.
func runAttempts(t *testing.T, scenario func(t *testing.T, try *attempt)) {
	t.Helper()
	const maxAttempts = 3
	factor := time.Duration(1)
	for i, again := 1, true; again && !t.Failed(); i++ {
		again = false
		t.Run(fmt.Sprint("attempt ", i), func(t *testing.T) {
			defer func() {
				if r := recover(); r == (attemptFailed{}) {
					again = true
				} else if r != nil {
					panic(r)
				}
			}()
			scenario(t, &attempt{TB: t, factor: factor, last: i == maxAttempts || testenv.Timing()})
		})
		factor *= 3
	}
}
