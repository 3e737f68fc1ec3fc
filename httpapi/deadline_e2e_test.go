//go:build e2e

package httpapi_test

import (
	"testing"
	"time"
)

func TestDeadline_HoldForOneWeek_IsNeverLateOrMissed(t *testing.T) {
	runWithDrift(t, 0, func(t *testing.T, l driftingLease) { l.hold(t, 7*24*time.Hour) })
}
