package compat

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestMain runs the tests. A process that a test starts as a scheduler runs jobs instead.
func TestMain(m *testing.M) {
	if sidecar := os.Getenv(schedulerRole); sidecar != "" {
		schedulerMain(sidecar, os.Args[1], os.Args[2])
		return
	}
	testenv.SetParallel(4)
	os.Exit(chaos.Main(m))
}
