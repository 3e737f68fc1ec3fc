package doctor_test

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

// TestMain builds the program for the tests with real sidecars.
func TestMain(m *testing.M) {
	chaos.AtOnce(4)
	os.Exit(chaos.Main(m))
}
