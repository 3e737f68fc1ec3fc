package admission

import (
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func newTestBudget() *MemoryBudget { return NewMemoryBudget(10, slog.New(slog.DiscardHandler)) }

// Durations are exact in fake time, so the test would detect polling.
func TestBudget_Reserve_WakesWhenMemoryIsFree(t *testing.T) {
	for name, c := range map[string]struct {
		occupy func(*testing.T, *MemoryBudget)
		after  time.Duration
		ok     bool
	}{
		"released": {func(t *testing.T, b *MemoryBudget) {
			time.AfterFunc(123*time.Microsecond, b.Reserve(t.Context(), 10, nil).Release)
		}, 123 * time.Microsecond, true},
		"slow client": {func(t *testing.T, b *MemoryBudget) {
			var r *Reservation
			r = b.Reserve(t.Context(), 10, func() { go r.Release() })
			time.Sleep(time.Millisecond)
		}, SlowClientTimeout - time.Millisecond, true},
		"slow client that arrives later": {func(t *testing.T, b *MemoryBudget) {
			time.AfterFunc(2*time.Millisecond, b.Reserve(t.Context(), 6, nil).Release)
			time.AfterFunc(time.Millisecond, func() {
				var r *Reservation
				r = b.Reserve(t.Context(), 4, func() { go r.Release() })
			})
		}, SlowClientTimeout + time.Millisecond, true},
		"pinned": {func(t *testing.T, b *MemoryBudget) {
			b.Reserve(t.Context(), 10, func() { t.Error("a pinned reservation was evicted") }).DisableEviction()
		}, ReserveTimeout, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestBudget()
				c.occupy(t, b)
				began := time.Now()
				if r := b.Reserve(t.Context(), 10, nil); (r != nil) != c.ok || time.Since(began) != c.after {
					t.Errorf("reserved %v after %v, want %v after %v", r != nil, time.Since(began), c.ok, c.after)
				}
			})
		})
	}
}

func TestBudget_ManyWaiters_AreServedFIFO(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestBudget()
		first := b.Reserve(t.Context(), 10, nil)
		var served []int
		var waiters sync.WaitGroup
		for i := range 50 {
			waiters.Go(func() {
				if r := b.Reserve(t.Context(), 10, nil); r != nil {
					served = append(served, i)
					r.Release()
				}
			})
			synctest.Wait()
		}
		first.Release()
		waiters.Wait()
		if len(served) != 50 || !slices.IsSorted(served) {
			t.Errorf("served %v", served)
		}
	})
}

func TestBudget_ChargeAboveLimit_EvictsOldestOnly(t *testing.T) {
	b := newTestBudget()
	var evicted []int
	for i := range 4 {
		b.ForceReserve(4, func() { evicted = append(evicted, i) })
	}
	if !slices.Equal(evicted, []int{0, 1}) {
		t.Errorf("evicted %v", evicted)
	}
}

func TestBudget_SmallWaiterBehindLargeOne_GetsFreeMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewMemoryBudget(100, slog.New(slog.DiscardHandler))
		b.Reserve(t.Context(), 60, nil)
		time.AfterFunc(10*time.Millisecond, b.Reserve(t.Context(), 40, nil).Release)
		go b.Reserve(t.Context(), 50, nil)
		synctest.Wait()

		began := time.Now()
		if r := b.Reserve(t.Context(), 10, nil); r == nil || time.Since(began) != 10*time.Millisecond {
			t.Errorf("Reserve = %v after %v, want a reservation after 10ms", r, time.Since(began))
		}
	})
}
