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
			after      time.Duration
			key        string
			allowed    bool
			suppressed int
		}{
			{0, "a", true, 0},
			{0, "a", true, 0},
			{0, "a", false, 0},
			{0, "b", true, 0},
			{59 * time.Second, "a", false, 0},
			{time.Second, "a", true, 2},
			{0, "a", true, 0},
			{0, "b", true, 0},
		} {
			time.Sleep(step.after)
			if allowed, suppressed := l.Allow(step.key); allowed != step.allowed || suppressed != step.suppressed {
				t.Errorf("step %d: got %t, %d, want %t, %d", i, allowed, suppressed, step.allowed, step.suppressed)
			}
		}
	})
}

func TestLimiter_ManyKeys_BoundsMemory(t *testing.T) {
	l := New(1, time.Minute)
	for i := range 3 * maxKeys {
		if allowed, _ := l.Allow(strconv.Itoa(i)); !allowed {
			t.Fatalf("the first line with key %d was suppressed", i)
		}
	}
	if len(l.windows) > maxKeys {
		t.Errorf("%d keys are remembered, want at most %d", len(l.windows), maxKeys)
	}
}
