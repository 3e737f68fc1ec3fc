package recipes_test

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

func TestMain(m *testing.M) {
	chaos.RestoreSignals()
	chaos.AtOnce(3)
	os.Exit(chaos.Main(m))
}
