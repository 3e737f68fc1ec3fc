package raftnode

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestMain(m *testing.M) {
	// Simulated clusters are small and allocate quickly, so the default setting spends a quarter of
	// the CPU time on garbage collection. A much larger heap is slower again, because of cache misses.
	debug.SetGCPercent(400)
	testenv.SetDefaultParallelism(runtime.GOMAXPROCS(0) + 1) // one test runs in real time, and mostly waits
	os.Exit(m.Run())
}
