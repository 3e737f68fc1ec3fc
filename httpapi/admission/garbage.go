package admission

import (
	"runtime"
	"runtime/metrics"
	"sync"
)

// minGarbageLimit is the minimum amount of uncollected garbage, in bytes, at which bulk responses wait for a
// collection.
const minGarbageLimit = 32 << 20

// garbageLimiter applies backpressure to bulk responses (lists, and the initial state of an event
// stream), so that their garbage is bounded however late the collector runs.
//
// Building such a response allocates several times its size, so a few clients can produce hundreds of
// megabytes of garbage per second. GOGC and GOMEMLIMIT are only targets: the runtime caps the
// collector's share of the CPU, and lets the heap grow past them instead (see "Memory limit" in
// https://go.dev/doc/gc-guide). In a container, that gets the process killed.
//
// The zero value is ready to use, and it is safe for concurrent use.
type garbageLimiter struct {
	mu sync.Mutex // lets concurrent callers share one collection
}

// wait runs a collection if the heap has grown since the last one by more than minGarbageLimit and
// by more than half. That is deliberately less than the server's GOGC of 75 allows, so that a full
// cluster stays within its memory limit. Other bulk responses wait for the collection too; all
// remaining requests continue.
func (g *garbageLimiter) wait() {
	g.mu.Lock()
	defer g.mu.Unlock()
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	heap, live := samples[0].Value.Uint64(), samples[1].Value.Uint64()
	if heap > live+max(minGarbageLimit, live/2) {
		runtime.GC()
	}
}
