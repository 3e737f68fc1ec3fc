package httpapi_test

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

func TestMain(m *testing.M) {
	chaos.AtOnce(16) // they wait for time limits of the server
	os.Exit(m.Run())
}
