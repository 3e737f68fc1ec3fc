package main

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestOpenLoop_Stall_CountsQueuedOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		stats := loadGenerator{clients: 2, rate: 1, warmup: time.Second, duration: 3 * time.Second, nodeCPU: ownCPU,
			step: func(int) (time.Duration, error) {
				stall := 10*time.Second - time.Since(start)
				sleep(t.Context(), stall)
				return stall, nil
			}}.run(t.Context())
		want := []time.Duration{7 * time.Second, 8 * time.Second, 9 * time.Second}
		if !slices.Equal(stats.latencies, want) || stats.elapsed != 9*time.Second {
			t.Errorf("got latencies %v in %v, want %v in 9s", stats.latencies, stats.elapsed, want)
		}
	})
}

func TestLoad_FailedOperations_CountOnlyAsErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stats := loadGenerator{clients: 1, warmup: time.Second, duration: 2 * time.Second, nodeCPU: ownCPU,
			step: func(int) (time.Duration, error) {
				sleep(t.Context(), time.Second)
				return time.Second, errors.New("rejected")
			}}.run(t.Context())
		if len(stats.latencies) != 0 || stats.errors != 3 {
			t.Errorf("got %d successes and %d errors, want 0 and 3", len(stats.latencies), stats.errors)
		}
	})
}
