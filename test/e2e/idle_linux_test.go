//go:build e2e

package e2e_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestIdleSidecar_RarelyWakesUp checks that nothing polls frequently, which matters because every application
// instance has its own sidecar.
func TestIdleSidecar_RarelyWakesUp(t *testing.T) {
	parallel(t)
	const rest, most = 3 * time.Second, 150 // most is in wake-ups per second
	n := testcluster.Start(t, 1).Nodes[0]
	n.AwaitReady()
	sleep(t.Context(), rest) // let startup activity die down
	began := time.Now()
	before := n.VoluntaryContextSwitches()
	sleep(t.Context(), rest)
	each := float64(n.VoluntaryContextSwitches()-before) / time.Since(began).Seconds()
	t.Logf("%.0f wake-ups a second", each)
	if each > most {
		t.Errorf("at most %d are expected", most)
	}
}

// Timer slack saves a lightly loaded sidecar a fifth of its CPU time.
func TestServe_Started_SetsTimerSlack(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	n.AwaitReady()
	if slack, known := n.TimerSlack(); known && slack != time.Millisecond {
		t.Errorf("the timer slack is %v", slack)
	}
}

func TestServe_GOMAXPROCSSet_LogsIt(t *testing.T) {
	parallel(t)
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	n.Env = []string{"GOMAXPROCS=7"}
	n.Start()
	testenv.Eventually(t, "the number in the log", func() bool { return strings.Contains(n.Log(), "gomaxprocs=7") })
}
