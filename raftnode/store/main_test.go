package store

import (
	"os"
	"testing"
)

// TestMain keeps the directories of the tests in memory if it can: the tests sync thousands of
// files.
func TestMain(m *testing.M) {
	if free, _, err := DiskSpace("/dev/shm"); err == nil && free >= 1<<30 { // a container has 64 MiB by default
		if err := os.Setenv("TMPDIR", "/dev/shm"); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}
