package lease

import (
	"os"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // most states are small, so the default setting spends much of the time collecting garbage
	os.Exit(m.Run())
}
