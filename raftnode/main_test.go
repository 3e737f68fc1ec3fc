package raftnode

import (
	"os"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// Simulated clusters are small and allocate quickly, so the default setting spends a quarter of
	// the CPU time on garbage collection. A much larger heap is slower again, because of cache misses.
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
