package events

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

// addLargeEntries adds entries of readAheadBytes each, and lets subscriptions read ahead after each one.
func addLargeEntries(f *Feed, count int) {
	large := grantedEvent("large")
	large.ClaimValue = strings.Repeat("v", readAheadBytes)
	for i := range uint64(count) {
		f.Add(i+1, []lease.Event{grantedEvent("small"), large})
		synctest.Wait()
	}
}

func TestReadAhead_SlowSubscriber_GetsEventsWithoutGaps(t *testing.T) {
	const feedEntries = maxFeedBytes / readAheadBytes
	for _, c := range []struct {
		name    string
		prefix  string
		entries int
		want    error
	}{
		{"excluded events overflow the feed", "small", 2 * feedEntries, nil},
		{"the feed has what exceeds the backlog", "large", feedEntries, nil},
		{"own events overflow both", "large", 2 * feedEntries, ErrTooSlow},
	} {
		synctest.Test(t, func(t *testing.T) {
			var f Feed
			s := f.Subscribe(&fakeReplica{}, &ID{}, Filter{Prefix: c.prefix})
			defer s.ReadAhead(t.Context())()
			addLargeEntries(&f, c.entries)
			var err error
			for received := 0; received < c.entries && err == nil; {
				var d Delivery
				d, err = s.Next(t.Context())
				for _, e := range d.Events {
					if received++; e.ID.Index != uint64(received) {
						t.Fatalf("%s: event %d has the ID %v", c.name, received, e.ID)
					}
				}
				if (ID{uint64(received + 1), 0}).Before(s.Position()) {
					t.Fatalf("%s: the position is %v after %d events", c.name, s.Position(), received)
				}
			}
			if !errors.Is(err, c.want) || f.backlogs.Used() != 0 {
				t.Errorf("%s: got %v with %d bytes in use, want %v with none", c.name, err, f.backlogs.Used(), c.want)
			}
		})
	}
}

func TestReadAhead_UnreadBacklog_IsStaleAndChargedUntilStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		s := f.Subscribe(&fakeReplica{fresh: time.Now()}, &ID{}, Filter{})
		stop := s.ReadAhead(budget.WithCaller(t.Context(), "a"))
		addLargeEntries(&f, 1)
		if s.Staleness() == 0 {
			t.Error("the subscription claims to be up to date")
		}
		before := f.backlogs.UsedByCaller()["a"]
		stop()
		if before < readAheadBytes || f.backlogs.Used() != 0 {
			t.Errorf("%d bytes were charged before stop, and %d after", before, f.backlogs.Used())
		}
	})
}

func TestFeed_EntryExceedsLimit_IsRetainedUntilSubscribersCanRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		s := f.Subscribe(&fakeReplica{}, &ID{}, Filter{Prefix: "small"})
		defer s.ReadAhead(t.Context())()
		large := grantedEvent("large")
		large.ClaimValue = strings.Repeat("v", maxFeedBytes/2)
		f.Add(1, []lease.Event{grantedEvent("small"), large, large, large})
		f.Add(2, nil)
		time.Sleep(minRetentionTime + time.Second)
		f.Add(3, nil)
		if f.totalBytes > maxFeedBytes {
			t.Errorf("the feed still has %d bytes", f.totalBytes)
		}
		if d, err := s.Next(t.Context()); err != nil || len(d.Events) != 1 {
			t.Errorf("got %d events and error %v, want one event", len(d.Events), err)
		}
	})
}

// A quiet feed retains only minRetainedEvents, so subscriptions must read ahead before that many tiny events have arrived.
func TestReadAhead_QuietFeedEvictsExcludedEvents_DoesNotFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		s := f.Subscribe(&fakeReplica{}, &ID{}, Filter{Prefix: "mine"})
		defer s.ReadAhead(t.Context())()
		const excluded = 2 * minRetainedEvents
		for i := range uint64(excluded) {
			time.Sleep(time.Second)
			f.Add(i+1, []lease.Event{{Type: lease.EventGranted, Kind: lease.KindLock, Name: "x"}})
		}
		f.Add(excluded+1, []lease.Event{grantedEvent("mine")})
		if d, err := s.Next(t.Context()); err != nil || len(d.Events) != 1 {
			t.Errorf("got %d events and error %v, want one event", len(d.Events), err)
		}
	})
}
