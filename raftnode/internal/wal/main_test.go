package wal

import (
	"os"
	"runtime/debug"
	"testing"
)

// TestMain makes the garbage collector run less often. The simulated disks are small, so collection was taking half
// of the CPU time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
