package server

import (
	"testing"
	"time"
)

// The grace periods in deploy/ allow for these limits, and test/manifests checks that they do. To raise a limit, also
// raise it there.
func TestShutdownTimeouts_FitGracePeriods(t *testing.T) {
	if limit := 15 * time.Second; leaveTimeout > limit {
		t.Errorf("leaving the cluster may take %v, want at most %v", leaveTimeout, limit)
	}
	if limit := 7 * time.Second; httpShutdownTimeout+closeTimeout > limit {
		t.Errorf("closing the node may take %v, want at most %v", httpShutdownTimeout+closeTimeout, limit)
	}
}
