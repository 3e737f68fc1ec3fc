//go:build !linux

package peer

import (
	"strings"
	"testing"
)

func TestDial_OutsideLinux_RejectsOtherMachines(t *testing.T) {
	if _, err := new(TCPNetwork).Dial(t.Context(), "192.0.2.1:5626"); err == nil ||
		!strings.Contains(err.Error(), "only to loopback") {
		t.Errorf("got %v, want a rejection", err)
	}
}
