//go:build e2e

package chaos_test

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// TestIdleSidecar_SeldomWakesUp: a sidecar runs beside each copy of an application, so nothing in
// it may poll often.
func TestIdleSidecar_SeldomWakesUp(t *testing.T) {
	t.Parallel()
	const rest, most = 3 * time.Second, 150 // a second
	n := chaos.Start(t, 1).Nodes[0]
	n.AwaitReady()
	pause(t.Context(), rest) // it has just started
	before := n.WakeUps()
	pause(t.Context(), rest)
	each := float64(n.WakeUps()-before) / rest.Seconds()
	t.Logf("%.0f wake-ups a second", each)
	if each > most {
		t.Errorf("at most %d are expected", most)
	}
}

// Late timers save a lightly loaded sidecar a fifth of its CPU time.
func TestServe_Started_AllowsLateTimers(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	n.AwaitReady()
	if slack, known := n.TimerSlack(); known && slack != time.Millisecond {
		t.Errorf("the timer slack is %v", slack)
	}
}
