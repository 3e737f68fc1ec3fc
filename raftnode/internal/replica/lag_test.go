package replica

import (
	"testing"
	"time"
)

func TestLagDetector_FollowsAgeOfEntries(t *testing.T) {
	d := lagDetector{maxAge: time.Second}
	var now time.Duration
	for i, step := range []struct {
		age, thenIdle time.Duration
		want          bool
	}{
		{time.Second, 0, false},
		{time.Second + 1, 0, true},
		{501 * ms, 0, true},
		{500 * ms, 0, false},
		{time.Minute, lagSampleTTL - 1, true},
		{time.Minute, lagSampleTTL, false},
	} {
		d.recordEntry(step.age, now)
		now += step.thenIdle
		if got := d.isLagging(func() time.Duration { return now }); got != step.want {
			t.Errorf("step %d: got lagging=%t", i, got)
		}
	}
}
