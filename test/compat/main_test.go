package compat

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

// TestMain runs the tests. A process that a test starts as a scheduler runs jobs instead.
func TestMain(m *testing.M) {
	if sidecar := os.Getenv(schedulerRole); sidecar != "" {
		schedulerMain(sidecar, os.Args[1], os.Args[2])
		return
	}
	chaos.AtOnce(4)
	os.Exit(chaos.Main(m))
}
