package lease

import (
	"fmt"
	"runtime"
	"testing"
	"time"
)

// A retry may arrive late, regardless of the load.
func TestTombstones_HighLoad_RetainsEveryLease(t *testing.T) {
	const cycles = 50_000
	r := &fixture{t: t, s: New()}
	settings := DefaultSettings()
	settings.MaxStateBytes = 4 << 20
	r.s.Apply(1, 1, Entry{Term: 1, Commands: []Command{{Op: OpConfigure, Settings: &settings}, {Op: OpOpenSession}}})
	do := func(c Command) Result {
		r.seq++
		return apply(r.s, r.seq, c)
	}
	for i := range cycles {
		lease, name := fmt.Sprint(i), fmt.Sprint("order-", i%100)
		r.wantHeld(do(acquire(name, lease)))
		if i%2 == 0 {
			r.want(do(release(name, lease)), OK)
		} else {
			r.want(do(onLease(OpRevokeLease, lease)), OK)
		}
	}
	r.restore()
	for i := range cycles {
		lease, name := fmt.Sprint(i), fmt.Sprint("order-", i%100)
		r.want(do(acquire(name, lease)), LeaseEnded)
		if i%2 == 0 {
			r.want(do(release(name, lease)), OK)
		}
	}
}

func TestTombstones_TakeLittleMemory(t *testing.T) {
	var list tombstoneTable
	fill := func(from, to int) {
		for i := from; i < to; i++ {
			list.add(tombstone{lease: hashLease(id(fmt.Sprint(i))), endedAt: ClusterTime(i), reason: ReasonReleased})
		}
	}
	if a := DefaultSettings().WithOverrides(Settings{MaxStateBytes: 32 << 20}).MaxTombstones / uint64(TombstoneTTL/time.Second); a < 4900 { // docs/operations/planning.md
		t.Errorf("a cluster sustains %d leases per second, want at least 4900", a)
	}
	before := memoryInUse()
	for _, count := range []int{100_000, 262_144, 262_400, 500_000} {
		fill(list.len(), count)
		if each := (memoryInUse() - before) / uint64(count); each > tombstoneBytes {
			t.Errorf("each of %d tombstones takes %d bytes, want at most %d", count, each, tombstoneBytes)
		} else {
			t.Logf("each of %d tombstones takes %d bytes", count, each)
		}
	}
	for i := 500_000; i < 1_500_000; i++ { // as in a busy cluster
		fill(i, i+1)
		list.evictBefore(ClusterTime(i - 499_999))
	}
	if each := (memoryInUse() - before) / uint64(list.len()); list.len() != 500_000 || each > tombstoneBytes {
		t.Errorf("each of %d tombstones takes %d bytes", list.len(), each)
	}
	if list.find(hashLease(id("1000000"))) == nil || list.find(hashLease(id("999999"))) != nil {
		t.Error("the wrong tombstones were evicted")
	}
	list.evictBefore(ClusterTime(time.Hour))
	if left := memoryInUse() - before; int64(left) > 100_000 {
		t.Errorf("%d bytes are left", left)
	}
	runtime.KeepAlive(&list)
}
