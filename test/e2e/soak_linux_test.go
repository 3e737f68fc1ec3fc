//go:build e2e && long

package e2e_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var soakOutput = flag.String("soak-output", os.DevNull, "the CSV `file` to which the soak test writes its samples")

const (
	// orderInterval gives 6,000 acquires a minute, which is enough for a p99.9.
	orderInterval = 10 * time.Millisecond
	// minMinutesForGrowth is the shortest run that is checked for growth. The bounded caches must fill in its first third.
	minMinutesForGrowth = 60
)

// TestSoak_SteadyLoadWithFaults_NothingGrows runs the clients and the faults of TestRandomFaults_GuaranteesHold for the
// duration of -chaos, but with only one fault a minute. It adds a steady load of locks with new names, and a watcher.
// One voter and a proxy are never restarted, so that a leak accumulates in them.
func TestSoak_SteadyLoadWithFaults_NothingGrows(t *testing.T) {
	seed := testenv.Seed(t)
	g := testcluster.StartWithLinks(t, 3, "--drain-timeout", "1s")
	proxy := g.AddNode("proxy", append(testcluster.JoinArgs(g.Nodes...), "--role", "proxy")...)
	proxy.Start()
	g.AwaitReady()
	h, firstTerm := newHistory(), leaderTerm(t, g)
	f := &nemesis{t: t, cluster: g, rng: mathrand.New(mathrand.NewPCG(seed, 1<<32)), counts: map[string]int{},
		spared: []*testcluster.Node{g.Nodes[0], proxy}}
	samples := newSoakSamples(t)
	stopWorkers := startWorkers(t.Context(), g, h, seed)
	defer stopWorkers()
	orders, stopOrders := startOrderLoad(t.Context(), g, h)
	defer stopOrders()
	events, stopWatcher := startEventCounter(t, proxy)
	defer stopWatcher()

	start, minutes := time.Now(), max(1, int(chaosDuration.Minutes()))
	for minute := 1; minute <= minutes; minute++ {
		sleep(t.Context(), f.randomDuration(5*time.Second, 35*time.Second))
		f.injectOne(t.Context())
		sleep(t.Context(), time.Until(start.Add(time.Duration(minute)*time.Minute)))
		testcluster.CloseIdleConnections() // a fault leaves up to 64 on each node, which would hide a small leak
		sleep(t.Context(), 200*time.Millisecond)
		for _, n := range g.Nodes {
			samples.recordNode(minute, n)
		}
		samples.recordLatencies(minute, orders.takeLatencies())
		if count := events.Swap(0); count < 1000 {
			t.Errorf("the watcher received only %d events in minute %d", count, minute)
		}
	}
	stopOrders()
	stopWorkers()
	changes := int(leaderTerm(t, g) - firstTerm)
	checkHistory(t, h, f, changes)
	if changes < minutes/10 {
		t.Errorf("the Raft leader changed only %d times", changes)
	}
	if minutes >= minMinutesForGrowth {
		for _, n := range f.spared {
			samples.checkGrowth(n.Name)
		}
	}
}

// startEventCounter counts the events of all locks through n, until the returned function is called.
func startEventCounter(t *testing.T, n *testcluster.Node) (_ *atomic.Int64, stop func()) {
	c, err := client.New(n.API)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var count atomic.Int64
	var running sync.WaitGroup
	running.Go(func() {
		for _, err := range admin.New(c).Events(ctx, admin.EventsOptions{}) {
			if err != nil {
				t.Errorf("the watcher has failed: %v", err)
			}
			count.Add(1)
		}
	})
	return &count, func() {
		cancel()
		running.Wait()
	}
}

// orderLoad takes and releases locks with new names at a fixed rate, as a service with one lock per order does. It does
// not wait for earlier requests, so a fault delays as many requests as it would in production.
type orderLoad struct {
	mu        sync.Mutex
	latencies []time.Duration // of the acquires since the last call of takeLatencies, including their retries
}

// startOrderLoad starts an orderLoad. The returned function stops it and waits for it.
func startOrderLoad(ctx context.Context, g *testcluster.Cluster, h *clientHistory) (_ *orderLoad, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	l := &orderLoad{}
	var running sync.WaitGroup
	running.Go(func() {
		ticks := time.Tick(orderInterval)
		for i := uint64(0); ctx.Err() == nil; i++ {
			<-ticks
			w := &worker{rng: mathrand.New(mathrand.NewPCG(i, 0)), cluster: g, h: h}
			running.Go(func() { l.lockAndRelease(w, fmt.Sprint("/v1/locks/order-", i)) })
		}
	})
	return l, func() {
		cancel()
		running.Wait()
	}
}

func (l *orderLoad) lockAndRelease(w *worker, path string) {
	lease, start := rand.Text(), time.Now()
	a := w.sendWithRetry("POST", path, "lease", lease)
	for a.Status != 200 && a.Status != 201 {
		if time.Since(start) > testenv.Timeout {
			w.h.mu.Lock()
			defer w.h.mu.Unlock()
			w.h.addViolation("a free lock was not granted in %v: %s", testenv.Timeout, a)
			return
		}
		sleep(context.Background(), 100*time.Millisecond)
		a = w.sendWithRetry("POST", path, "lease", lease)
	}
	l.mu.Lock()
	l.latencies = append(l.latencies, time.Since(start))
	l.mu.Unlock()
	w.sendWithRetry("DELETE", path, "lease", lease)
}

func (l *orderLoad) takeLatencies() []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.latencies
	l.latencies = nil
	return taken
}

// soakSamples keeps the samples of a soak test, and writes each to the file of -soak-output immediately.
type soakSamples struct {
	t      *testing.T
	file   *os.File
	values map[string]map[string][]float64 // by series and quantity, one for each minute
}

func newSoakSamples(t *testing.T) *soakSamples {
	file, err := os.Create(*soakOutput)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	fmt.Fprintln(file, "minute,quantity,series,value")
	return &soakSamples{t: t, file: file, values: map[string]map[string][]float64{}}
}

// record adds a sample. A series is a node or a percentile.
func (s *soakSamples) record(minute int, quantity, series string, value float64) {
	if s.values[series] == nil {
		s.values[series] = map[string][]float64{}
	}
	s.values[series][quantity] = append(s.values[series][quantity], value)
	if _, err := fmt.Fprintf(s.file, "%d,%s,%s,%.1f\n", minute, quantity, series, value); err != nil {
		s.t.Fatal(err)
	}
}

func (s *soakSamples) recordNode(minute int, n *testcluster.Node) {
	const mib = 1 << 20
	s.record(minute, "Private memory (MiB)", n.Name, float64(n.PrivateMemory())/mib)
	s.record(minute, "Disk use (MiB)", n.Name, float64(diskUse(n.Dir))/mib)
	s.record(minute, "File descriptors", n.Name, float64(n.Usage().OpenFiles))
	s.record(minute, "Goroutines", n.Name, gaugeValue(s.t, n, "go_goroutines"))
}

func (s *soakSamples) recordLatencies(minute int, latencies []time.Duration) {
	if len(latencies) == 0 {
		s.t.Fatalf("no lock was granted in minute %d", minute)
	}
	slices.Sort(latencies)
	millis := func(permille int) float64 { return latencies[len(latencies)*permille/1000].Seconds() * 1000 }
	s.record(minute, "Acquire latency (ms)", "p99.9", millis(999))
	s.record(minute, "Median acquire latency (ms)", "p50", millis(500))
}

// checkGrowth fails the test if a node uses over 10% more of anything in the last sixth of the run than in the third.
// It compares the late lower quartile with the early upper one, which tolerates changes of the Raft leader and the
// cycles of garbage collection and log compaction.
func (s *soakSamples) checkGrowth(node string) {
	quartile := func(values []float64, q int) float64 { return slices.Sorted(slices.Values(values))[len(values)*q/4] }
	for quantity, values := range s.values[node] {
		sixth := len(values) / 6
		if early, late := quartile(values[2*sixth:3*sixth], 3), quartile(values[5*sixth:], 1); late > early*1.1 {
			s.t.Errorf("%s: %s grew from %.1f to %.1f", node, quantity, early, late)
		}
	}
}

// diskUse returns the size of all files below dir. It skips those that a running node deletes meanwhile.
func diskUse(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := e.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}
