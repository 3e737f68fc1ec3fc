package httpapi_test

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestMain(m *testing.M) {
	testenv.SetParallel(16) // they wait for time limits of the server
	os.Exit(m.Run())
}
