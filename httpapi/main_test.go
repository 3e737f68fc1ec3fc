package httpapi_test

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestMain(m *testing.M) {
	testenv.SetDefaultParallelism(16) // the tests mostly wait for server timeouts
	os.Exit(m.Run())
}
