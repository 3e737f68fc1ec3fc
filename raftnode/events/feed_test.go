package events

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

func grantedEvent(name string) lease.Event {
	return lease.Event{Type: lease.EventGranted, Kind: lease.KindLock, Name: name}
}

func TestFeed_Overflow_FailsSlowSubscribers(t *testing.T) { synctest.Test(t, testFeedOverflow) }

func testFeedOverflow(t *testing.T) {
	var f Feed
	f.Reset(10)
	if _, ok := f.seek(ID{10, 7}); ok {
		t.Error("seek found an event from before the reset")
	}
	start, ok := f.seek(ID{11, 0})
	if !ok {
		t.Fatal("seek did not find the first position after the reset")
	}
	for i := range uint64(failoverRetainedEvents/2 + 10) {
		f.Add(11+i, []lease.Event{grantedEvent("a"), grantedEvent("b")})
	}
	if events, _, _, result := f.readBatch(start, Filter{}); result != readOK || events[0].ID != (ID{11, 1}) {
		t.Errorf("recent events were evicted: result %d", result)
	}
	time.Sleep(minRetentionTime + time.Nanosecond)
	last := uint64(11 + failoverRetainedEvents/2 + 10)
	f.Add(last, []lease.Event{grantedEvent("a"), grantedEvent("b")})
	if _, _, _, result := f.readBatch(start, Filter{}); result != readTooSlow {
		t.Errorf("a reader that fell behind got result %d, want readTooSlow", result)
	}
	for _, c := range []struct {
		after ID
		ok    bool
		next  ID
	}{
		{ID{11, 0}, false, ID{}},
		{ID{21, 1}, false, ID{}},
		{ID{21, 2}, true, ID{22, 1}}, // the last evicted event; all later ones are available
		{ID{22, 1}, true, ID{22, 2}},
		{ID{500, 0}, true, ID{500, 1}},
	} {
		at, ok := f.seek(c.after)
		if ok != c.ok {
			t.Errorf("after %v: %v", c.after, ok)
			continue
		}
		if events, _, _, result := f.readBatch(at, Filter{}); ok && (result != readOK || len(events) != maxBatchEvents ||
			events[0].ID != c.next) {
			t.Errorf("after %v: %d events, the first %v", c.after, len(events), events[0].ID)
		}
	}
	end, head := f.endCursor()
	if events, _, id, result := f.readBatch(end, Filter{}); len(events) != 0 || id != head || result != readOK {
		t.Errorf("at the end: %d events, %v", len(events), id)
	}
	f.Reset(100_000)
	if _, _, _, result := f.readBatch(end, Filter{}); result != readStateReplaced {
		t.Errorf("after a restored state: %d", result)
	}
}

func TestFeed_LargeEvents_BoundsBytes(t *testing.T) {
	var f Feed
	value := strings.Repeat("v", lease.MaxClaimValueBytes)
	const events = maxFeedBytes / lease.MaxClaimValueBytes
	for i := range uint64(2 * events) {
		e := grantedEvent("a")
		e.ClaimValue = value
		f.Add(i, []lease.Event{e})
	}
	kept := 0
	for _, chunk := range f.entries.chunks {
		for i := range chunk {
			kept += len(chunk[i].encoded)
		}
	}
	if kept > maxFeedBytes+eventsPerChunk*len(value) || kept < maxFeedBytes/2 {
		t.Errorf("%d bytes of values are remembered", kept)
	}
	if _, ok := f.seek(ID{events / 2, 0}); ok {
		t.Error("seek found an evicted event")
	}
	at, ok := f.seek(ID{2*events - 10, 1})
	if events, _, _, result := f.readBatch(at, Filter{}); !ok || result != readOK || len(events) != 9 {
		t.Errorf("%d of the last 9 events, %d", len(events), result)
	}
}

// Hundreds of subscribers can replay the feed concurrently, and each holds one batch in memory.
func TestFeed_LargeEvents_ReadsSmallBatches(t *testing.T) {
	const total, valueBytes, maxBatchBytes = 500, 1000, 20 << 10
	var f Feed
	f.Reset(0)
	at, _ := f.seek(ID{1, 0})
	for i := range uint64(total) {
		f.Add(1+i, []lease.Event{{Type: lease.EventGranted, Kind: lease.KindElection, Name: "a",
			ClaimValue: strings.Repeat("v", valueBytes)}})
	}
	for read := 0; read < total; {
		var events []Event
		events, at, _, _ = f.readBatch(at, Filter{})
		if len(events) == 0 || len(events)*valueBytes > maxBatchBytes {
			t.Fatalf("got a batch of %d events of %d bytes each", len(events), valueBytes)
		}
		if want := (ID{uint64(1 + read), 1}); events[0].ID != want {
			t.Fatalf("batch starts at %v, want %v", events[0].ID, want)
		}
		read += len(events)
	}
}
