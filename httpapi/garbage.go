package httpapi

import (
	"runtime"
	"runtime/metrics"
	"sync"
)

// minGarbageLimit is the least amount of uncollected garbage, in bytes, at which bulk responses wait
// for a collection.
const minGarbageLimit = 32 << 20

// garbageLimiter applies backpressure to bulk responses (lists, and the initial state of an event
// stream) when the garbage collector falls behind.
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

// wait returns once uncollected garbage is at most half of the live heap, or minGarbageLimit if that
// is more. If necessary, it runs a collection, which does not block other requests.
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
