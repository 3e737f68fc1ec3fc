package testenv

import (
	"flag"
	"testing"
	"time"
)

// Timeout is how long a test waits in real time for something that must happen. It only keeps a broken test from
// hanging, and says nothing about speed: a test that passes never waits this long, even on an overloaded machine.
const Timeout = time.Minute

// pollInterval is how often [Eventually] checks its condition.
const pollInterval = 5 * time.Millisecond

var timing = flag.Bool("timing", false, "also check upper bounds on real time; needs an idle machine")

// Timing reports whether the -timing flag is set, which asserts that the machine is idle. Only then may a test assume
// that a process or goroutine runs promptly.
func Timing() bool { return *timing }

// CheckDuration logs how long something took in real time. With -timing, it fails the test if that exceeds limit.
// Without the flag it never fails, so the test also needs an assertion on order, counts or state. Tests on a fake clock
// compare durations directly instead.
func CheckDuration(t testing.TB, what string, took, limit time.Duration) {
	t.Helper()
	if Timing() && took > limit {
		t.Errorf("%s took %v, want at most %v", what, took, limit)
		return
	}
	t.Logf("%s took %v (the limit with -timing is %v)", what, took, limit)
}

// Eventually polls cond until it returns true, and stops the test if that takes longer than [Timeout]. It must be
// called from the test's goroutine. The argument what completes the sentence "timed out waiting for ...".
func Eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	deadline := time.Now().Add(Timeout)
	for {
		// Read the clock first, so that the last check of cond starts after the deadline even if the process is paused.
		expired := time.Now().After(deadline)
		if cond() {
			return
		}
		if expired {
			t.Fatalf("timed out waiting for %s", what)
			return
		}
		time.Sleep(pollInterval)
	}
}
