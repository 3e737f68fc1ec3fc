package probe

import (
	"testing"

	"github.com/sidelock/sidelock/test/support/golden"
)

func TestMessages_Format_IsUnchanged(t *testing.T) {
	golden.CheckMessages(t, Report{})
}
