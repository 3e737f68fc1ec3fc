package patroni

import (
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

func TestMain(m *testing.M) {
	chaos.AtOnce(16) // clusters, which mostly wait
	os.Exit(chaos.Main(m))
}
