package loglimit

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiter_LimitsEachKeyPerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(2, time.Minute)
		for i, step := range []struct {
			after   time.Duration
			key     string
			allowed bool
		}{
			{0, "a", true},
			{0, "a", true},
			{0, "a", false},
			{0, "b", true},
			{59 * time.Second, "a", false},
			{time.Second, "a", true},
			{0, "a", true},
			{0, "b", true},
		} {
			time.Sleep(step.after)
			if allowed := l.Allow(step.key); allowed != step.allowed {
				t.Errorf("step %d: got %t, want %t", i, allowed, step.allowed)
			}
		}
	})
}

func TestLimiter_ManyKeys_BoundsMemory(t *testing.T) {
	l := New(1, time.Minute)
	for i := range 3 * maxKeys {
		if !l.Allow(strconv.Itoa(i)) {
			t.Fatalf("the first line with key %d was suppressed", i)
		}
	}
	if len(l.windows) > maxKeys {
		t.Errorf("%d keys are remembered, want at most %d", len(l.windows), maxKeys)
	}
}
