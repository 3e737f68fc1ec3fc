package raftnode

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

// TestMain has the garbage collector run seldom. Groups in fake time are small, and it took a
// quarter of their processor time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	chaos.AtOnce(8) // some wait for real disks and sockets
	os.Exit(m.Run())
}
