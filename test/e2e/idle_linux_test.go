//go:build e2e

package e2e_test

import (
	"strconv"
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

// The heap profile keeps a record of every call stack that it has sampled, so a node grows for hours while it is on.
func TestServe_Allocations_SampledOnlyWithPprof(t *testing.T) {
	parallel(t)
	profileGrows := func(args ...string) bool {
		n := testcluster.NewUnstarted(t, 1, args...).Nodes[0]
		n.Env = []string{"GOMAXPROCS=1"} // each processor takes one last sample, and an idle one might take it late
		n.Start()
		n.AwaitReady()
		const size = "go_memstats_buck_hash_sys_bytes"
		before := gaugeValue(t, n, size)
		for range 200 { // the runtime takes a sample for every 512 KiB that these scrapes allocate
			gaugeValue(t, n, size)
		}
		return gaugeValue(t, n, size) > before
	}
	if profileGrows() {
		t.Error("a node without --enable-pprof samples its allocations")
	}
	if !profileGrows("--enable-pprof") {
		t.Error("a node with --enable-pprof does not sample its allocations")
	}
}

// gaugeValue scrapes n and returns the value of a gauge without labels.
func gaugeValue(t *testing.T, n *testcluster.Node, name string) float64 {
	t.Helper()
	_, rest, _ := strings.Cut(n.Get("/metrics").Want(t, 200).RawBody, "\n"+name+" ")
	line, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(line, 64)
	if err != nil {
		t.Fatalf("%s of %s: %v", name, n.Name, err)
	}
	return value
}
