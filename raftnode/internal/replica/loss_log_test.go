package replica

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/lease"
)

// grantEndCounter is a Recorder that counts ended grants by reason.
type grantEndCounter struct {
	nopObserver
	counts map[string]int
}

func (c grantEndCounter) RecordGrantEnd(_, _, reason string, _ float64) { c.counts[reason]++ }

func TestRecordEvents_LostGrants_AreLoggedOrCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		ended := grantEndCounter{counts: map[string]int{}}
		f := newFSM(&Config{Clock: SystemClock{}, Recorder: ended, Log: slog.New(slog.NewTextHandler(&log, nil))})
		record := func(count int, e lease.Event) {
			e.Kind, e.Name, e.Owner, e.Token, e.Lease = lease.KindLock, "nightly", "web-0", 7, "secret"
			f.recordEvents(slices.Repeat([]lease.Event{e}, count))
		}
		record(maxLossLinesPerMinute+5, lease.Event{Type: lease.EventExpired, EndReason: lease.ReasonExpired})
		record(1, lease.Event{Type: lease.EventDequeued, EndReason: lease.ReasonExpired})
		record(1, lease.Event{Type: lease.EventReleased, EndReason: lease.ReasonReleased})
		record(1, lease.Event{Type: lease.EventReleased, EndReason: lease.ReasonReleased, LossReason: lease.LossDeadline})
		f.lossLog.flush()

		for text, want := range map[string]int{
			"name=nightly owner=web-0 token=7 reason=expired":  maxLossLinesPerMinute,
			"name=nightly owner=web-0 token=7 reason=deadline": 1,
			"reason=expired not_logged=5":                      1,
			"reason=released":                                  0,
			"secret":                                           0,
		} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("%q was logged %d times, want %d", text, got, want)
			}
		}
		want := map[string]int{"expired": maxLossLinesPerMinute + 5, "released": 1, "deadline": 1}
		if !maps.Equal(ended.counts, want) {
			t.Errorf("ended grants = %v, want %v", ended.counts, want)
		}
	})
}
