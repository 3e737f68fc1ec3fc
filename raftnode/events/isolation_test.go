package events

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

// subscribeAs returns a new subscription and its first delivery, for which it waits up to a second.
func subscribeAs(caller budget.Caller, f *Feed, after *ID) (Subscription, Delivery, error) {
	ctx, cancel := context.WithTimeout(budget.WithCaller(context.Background(), caller), time.Second)
	defer cancel()
	s := f.Subscribe(&fakeReplica{}, after, Filter{})
	d, err := s.Next(ctx)
	return s, d, err
}

func TestSnapshots_NeverReleased_AreLimitedPerCallerAndInTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		for i, step := range []struct {
			caller budget.Caller
			want   error
		}{
			{"a", nil}, {"a", nil}, {"a", ErrTooManySnapshots},
			{"b", nil}, {"b", ErrTooManySnapshots},
			{"c", nil}, {"d", ErrTooManySnapshots},
		} {
			if _, _, err := subscribeAs(step.caller, &f, nil); !errors.Is(err, step.want) {
				t.Errorf("step %d: got %v, want %v", i, err, step.want)
			}
		}
	})
}

func TestSnapshots_Waiters_ShareOneCurrentSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		first, _, _ := subscribeAs("a", &f, nil)
		second, _, _ := subscribeAs("a", &f, nil)
		_, _, _ = subscribeAs("a", &f, nil) // gives up, and must not be counted later
		deliveries := make([]Delivery, 10)
		for i := range deliveries {
			go func() {
				s, d, _ := subscribeAs("a", &f, nil)
				deliveries[i] = d
				s.Release()
			}()
		}
		synctest.Wait()
		f.Add(7, nil)
		first.Release()
		synctest.Wait()
		for _, d := range deliveries {
			if d.Snapshot == nil || d.Snapshot != deliveries[0].Snapshot || d.Position != (ID{8, 0}) {
				t.Errorf("got snapshot %p at %v, want %p at 8.0", d.Snapshot, d.Position, deliveries[0].Snapshot)
			}
		}
		second.Release()
		if p := &f.snapshots; p.inUse != 0 || len(p.inUseByCaller) != 0 {
			t.Errorf("%d snapshots are still in use by %v", p.inUse, p.inUseByCaller)
		}
	})
}

func TestSubscription_CallerHasManyBusyReaders_OnlyItsOwnWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		f.Add(1, []lease.Event{grantedEvent("a")})
		var err error
		for range 10 {
			_, _, err = subscribeAs("greedy", &f, &ID{})
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the last reader did not wait: %v", err)
		}
		if _, d, err := subscribeAs("other", &f, &ID{}); len(d.Events) != 1 {
			t.Errorf("another caller got %+v, %v", d, err)
		}
	})
}

func TestFeed_ExcludedEvents_AreSkippedWithoutLockOrAllocation(t *testing.T) {
	var f Feed
	for i := range uint64(3 * eventsPerChunk) {
		f.Add(i+1, []lease.Event{grantedEvent("other")})
	}
	filter := Filter{AllowsName: func(name string) bool {
		if !f.mu.TryLock() {
			t.Fatal("the feed is locked while the filter runs")
		}
		defer f.mu.Unlock()
		return name != "other"
	}}
	var next cursor
	allocs := testing.AllocsPerRun(10, func() { _, next, _, _ = f.readBatch(cursor{}, filter) })
	if end, _ := f.endCursor(); allocs > 0 || next != end {
		t.Errorf("reached %v with %v allocations, want %v with none", next, allocs, end)
	}
}

func TestEventBuffer_OriginalChanges_CopyKeepsItsEvents(t *testing.T) {
	const count = 2*eventsPerChunk + 1
	var b eventBuffer
	for i := range uint64(count) {
		b.add(storedEvent{id: ID{Index: i}})
	}
	copied := b
	for range count {
		b.removeOldest()
		b.add(storedEvent{})
	}
	for i := range uint64(count) {
		if got := copied.at(i).id.Index; got != i {
			t.Fatalf("event %d has become %d", i, got)
		}
	}
}
