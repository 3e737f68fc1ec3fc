//go:build e2e

package conformance

import "testing"

// A client cannot tell whether the holder is waiting for the other task.
func TestRule4_LongWaitForOwnGrant_Warns(t *testing.T) {
	_, all := startWithSingleNode(t)
	for _, p := range all {
		p.acquire("parent", p.lockName("own"), longTTL)
		p.send("lock", "child", p.lockName("own"), "-", longTTL)
	}
	for _, p := range all {
		p.awaitLog(p.lockName("own"), "deadlock")
		p.wantSlogWarning(p.lockName("own"))
	}
}

func TestRule4_BoundedWaitForSemaphore_Queues(t *testing.T) {
	forEachLanguage(t, func(f *fixture, p *program) {
		slots := p.lockName("slots")
		p.acquire("dispatcher", slots, longTTL, "limit=2")
		p.acquire("worker", slots, longTTL, "limit=2")
		p.send("nest", "dispatcher", "-")
		if p.await("dispatcher", "nested").arg == "unsupported" && *customProgram != "" {
			return
		}
		p.send("nest", "dispatcher", "3600")
		f.awaitQueueLength(slots, 1)
		p.finish("worker")
		p.awaitCount("dispatcher", "nested", 2)
		p.wantArg("dispatcher", "nested", "acquired")
	})
}
