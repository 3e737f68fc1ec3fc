package consul

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

func TestMain(m *testing.M) {
	chaos.AtOnce(8) // they wait for sessions to expire
	os.Exit(chaos.Main(m))
}
