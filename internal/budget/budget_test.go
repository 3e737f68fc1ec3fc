package budget

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func fill(b *Budget, c Caller) (taken []*Reservation) {
	for r := b.TryReserve(c, 1); r != nil; r = b.TryReserve(c, 1) {
		taken = append(taken, r)
	}
	return taken
}

func TestBudget_GreedyCallers_EachLeavesAQuarter(t *testing.T) {
	b := NewSlots("test", 512)
	var all []*Reservation
	for i, want := range []int{384, 96, 24, 6, GuaranteedSlots, GuaranteedSlots} {
		taken := fill(b, Caller(fmt.Sprint("key-", i)))
		if len(taken) != want {
			t.Errorf("key %d got %d slots, want %d", i, len(taken), want)
		}
		all = append(all, taken...)
	}
	if b.TryReserve(Anonymous, 1) != nil {
		t.Error("a caller without a key exceeded the limit")
	}
	for _, r := range all {
		r.Release()
		r.Release()
	}
	if b.Used() != 0 || len(b.UsedByCaller()) != 0 {
		t.Errorf("%d slots are still in use: %v", b.Used(), b.UsedByCaller())
	}
	if got := len(fill(b, Local)); got != b.Limit() {
		t.Errorf("the local caller got %d slots, want all", got)
	}
}

// Durations are exact in fake time, so the test would detect polling.
func TestBudget_Reserve_WakesWhenMemoryIsFree(t *testing.T) {
	stall := func(r *Reservation) { r.AllowEviction(func() { go r.Release() }) }
	for name, c := range map[string]struct {
		then  func(*Reservation)
		after time.Duration
	}{
		"released":    {(*Reservation).Release, time.Millisecond},
		"slow client": {stall, time.Millisecond + SlowClientTimeout},
		"pinned":      {func(r *Reservation) { stall(r); r.DisableEviction() }, ReserveTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := New("test", 10)
				first := b.TryReserve("a", 10)
				time.AfterFunc(time.Millisecond, func() { c.then(first) })
				began := time.Now()
				r := b.Reserve(t.Context(), "b", 10)
				if (r == nil) != (c.after == ReserveTimeout) || time.Since(began) != c.after {
					t.Errorf("reserved %v after %v, want a result after %v", r != nil, time.Since(began), c.after)
				}
			})
		})
	}
}

func TestBudget_ManyWaiters_CallersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("test", 1)
		first := b.TryReserve("a", 1)
		var served []string
		var waiters sync.WaitGroup
		for _, request := range []string{"a1", "a2", "a3", "b1", "b2", "c1"} {
			waiters.Go(func() {
				defer b.Await(t.Context(), Caller(request[:1]), 1).Release()
				served = append(served, request)
			})
			synctest.Wait()
		}
		first.Release()
		waiters.Wait()
		if want := []string{"a1", "b1", "c1", "a2", "b2", "a3"}; !slices.Equal(served, want) {
			t.Errorf("served %v, want %v", served, want)
		}
	})
}

func TestBudget_StreamOfSmallRequests_DoesNotStarveLargeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("test", 32)
		small := fill(b, "greedy")
		large := make(chan *Reservation)
		go func() { large <- b.Reserve(t.Context(), "other", 12) }()
		synctest.Wait()
		for _, r := range small {
			r.Release()
			b.TryReserve("greedy", 1)
		}
		if <-large == nil {
			t.Error("the large request timed out")
		}
	})
}

func TestBudget_Exceeded_EvictsOldestClientsOfHeaviestCaller(t *testing.T) {
	b := New("test", 4)
	var evicted []string
	for _, client := range []string{"a1", "b1", "b2", "b3", "b4", "a2"} {
		b.ForceReserve(Caller(client[:1]), 1).AllowEviction(func() { evicted = append(evicted, client) })
	}
	b.ForceReserve("c", 3) // uses more than the others, so it cannot evict them
	if want := []string{"b1", "b2"}; !slices.Equal(evicted, want) {
		t.Errorf("evicted %v, want %v", evicted, want)
	}
}

func TestBudget_ManyCallersWaitForMuch_SmallRequestPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("test", 32)
		for i := range 10 {
			go b.Await(t.Context(), Caller(fmt.Sprint("greedy-", i)), 12)
		}
		synctest.Wait()
		if b.Reserve(t.Context(), "other", 4) == nil {
			t.Error("the small request timed out")
		}
	})
}

func TestTryOverdraw_IsBoundedAndTakesNothingFromOthers(t *testing.T) {
	b := NewSlotsWithOverdraft("slots", 400, Overdraft{Margin: 10, HardLimit: 700})
	reserve := func(c Caller) *Reservation { return b.TryReserve(c, 1) }
	overdraw := func(size int) func(Caller) *Reservation {
		return func(c Caller) *Reservation { return b.TryOverdraw(c, size) }
	}
	for range 2 {
		var all []*Reservation
		for i, step := range []struct {
			caller Caller
			take   func(Caller) *Reservation
			want   int
		}{
			{"a", overdraw(1), 310},
			{"a", reserve, 0},
			{"b", reserve, 300},
			{"b", overdraw(3), 3},
			{"c", overdraw(2), 40},
			{"d", reserve, GuaranteedSlots},
		} {
			before := len(all)
			for r := step.take(step.caller); r != nil; r = step.take(step.caller) {
				all = append(all, r)
			}
			if got := len(all) - before; got != step.want {
				t.Errorf("step %d: got %d reservations, want %d", i, got, step.want)
			}
		}
		for _, r := range all {
			r.Release()
		}
	}
	if b.overdrawn != 0 {
		t.Errorf("%d slots are still overdrawn", b.overdrawn)
	}
}
