package events

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// A client that is receiving a large snapshot needs the events of the last few seconds (ADR 11).
func TestFeed_TenThousandLocksASecond_KeepsFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		f.Reset(0)
		start, _ := f.endCursor()
		for i := range uint64(50_000) {
			e := lease.Event{Type: lease.EventGranted, Kind: lease.KindLock, Name: fmt.Sprint("order-", i),
				Owner: "web-7f9c4d-x2x7k:1", Lease: lease.ID(fmt.Sprintf("sl_%026d", i)),
				Token: lease.Token(1797907853552374 + i), WallMicros: 1797907853552374, ViaNode: "web-0"}
			released := e
			released.Type = lease.EventReleased
			f.Add(i+1, []lease.Event{e, released})
			time.Sleep(time.Second / 10_000)
		}
		if _, _, _, result := f.readBatch(start, Filter{}); result != readOK {
			t.Errorf("the oldest events are forgotten: %d of 100,000 are left, with %d bytes each",
				f.entries.len(), f.totalBytes/f.entries.len())
		}
	})
}

// The figures are those of docs/reference/limits.md.
func TestFeed_OldEvents_AreEvictedByNextEntry(t *testing.T) {
	for _, c := range []struct {
		added int
		age   time.Duration
		want  int
	}{
		{2048, 24 * time.Hour, 2048},
		{10_000, 90 * time.Second, 10_000},
		{10_000, 91 * time.Second, 2048},
		{40_000, 5 * time.Second, 40_000},
		{40_000, time.Minute, 32_768},
		{40_000, time.Hour, 2048},
	} {
		synctest.Test(t, func(t *testing.T) {
			var f Feed
			last := uint64(c.added)
			for i := range last {
				f.Add(i+1, []lease.Event{grantedEvent("a")})
			}
			time.Sleep(c.age)
			f.Add(last+1, nil)
			_, canResume := f.seek(ID{last - uint64(c.want), 1})
			if got := f.entries.len(); got != c.want || !canResume {
				t.Errorf("%d events after %v: %d are left, want %d; resumable: %t", c.added, c.age, got, c.want, canResume)
			}
		})
	}
}
