//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const workerCount = 16

// TestRandomFaults_GuaranteesHold runs clients against contended and uncontended locks and elections while nodes are
// randomly killed, paused and restarted, and their links are cut, reset and delayed. It then checks everything that
// the clients observed.
//
// The -chaos flag sets the duration, and a duration over one minute also tests a five-node cluster.
func TestRandomFaults_GuaranteesHold(t *testing.T) {
	parallel(t)
	sizes := []int{3}
	if *chaosDuration > time.Minute {
		sizes = append(sizes, 5)
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint("cluster of ", size), func(t *testing.T) {
			if len(sizes) > 1 {
				t.Parallel()
			}
			runRandomFaults(t, size)
		})
	}
}

func runRandomFaults(t *testing.T, size int) {
	t.Helper()
	seed := testenv.Seed(t)
	g := testcluster.StartWithLinks(t, size, "--drain-timeout", "1s")
	h := newHistory()
	before := leaderTerm(t, g)
	stopWorkers := startWorkers(t.Context(), g, h, seed)
	f := &nemesis{t: t, cluster: g, rng: mathrand.New(mathrand.NewPCG(seed, 1<<32)), counts: map[string]int{}}
	seconds := int(chaosDuration.Seconds())
	checkActivity := func() error {
		changes := int(leaderTerm(t, g) - before)
		h.mu.Lock()
		defer h.mu.Unlock()
		handovers, _ := h.handovers()
		streams, elections := h.countByKind()
		return activity{
			"grants":          {len(h.grants), 5 * seconds},
			"handovers":       {handovers, 2 * seconds},
			"reads":           {len(h.reads), seconds},
			"faults":          {f.total(), seconds / 5},
			"kinds of faults": {len(f.counts), min(4, seconds/5)},
			"leader changes":  {changes, seconds / 10},
			"streams":         {streams, seconds / 2},
			"resumed streams": {h.resumed, seconds / 60},
			"elections":       {elections, seconds / 2},
		}.check()
	}
	f.injectUntil(t.Context(), time.Now().Add(*chaosDuration), checkActivity)
	stopWorkers()
	checkHistory(t, h, f, int(leaderTerm(t, g)-before))
}

// startWorkers starts the clients of a randomized run. The returned function stops them and waits for them.
func startWorkers(ctx context.Context, g *testcluster.Cluster, h *clientHistory, seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	for i := range workerCount {
		w := &worker{id: i, rng: mathrand.New(mathrand.NewPCG(seed, uint64(i))), cluster: g, h: h}
		clients.Go(func() { w.run(ctx) })
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// checkHistory logs a summary of a finished run, and reports its violations.
func checkHistory(t *testing.T, h *clientHistory, f *nemesis, leaderChanges int) {
	t.Helper()
	h.check()
	handovers, latest := h.handovers()
	streams, elections := h.countByKind()
	t.Logf(
		"%d ops (%d ok/%d failed/%d unknown), %d grants, %d handovers, %d faults of %d kinds, %d leader changes, %d violations; "+
			"%d stale holders rejected by the register, %d reads; worst unavailability %s, worst late expiry %s; "+
			"%d grants by streams, of which %d were resumed, %d in elections, %d warnings of jeopardy; "+
			"%d starts without a renewal after a wait longer than the TTL",
		h.ok+h.failed+h.unknown, h.ok, h.failed, h.unknown, len(h.grants), handovers, f.total(), len(f.counts), leaderChanges,
		len(h.violations),
		h.fencedWrites, len(h.reads), h.worstGap.Round(time.Millisecond), latest.Round(time.Millisecond),
		streams, h.resumed, elections, h.warned, h.longWaits)
	for _, v := range h.violations[:min(20, len(h.violations))] {
		t.Error(v)
	}
}

// leaderTerm returns the term of the current Raft leader.
func leaderTerm(t *testing.T, g *testcluster.Cluster) uint64 {
	t.Helper()
	return g.Leader().Get("/v1/cluster").Want(t, 200).Body.Term
}

// nemesis injects faults into a cluster one at a time and heals each of them.
type nemesis struct {
	t       *testing.T
	cluster *testcluster.Cluster
	rng     *mathrand.Rand
	counts  map[string]int      // by kind
	spared  []*testcluster.Node // paused instead of killed or stopped
}

func (nem *nemesis) total() (n int) {
	for _, times := range nem.counts {
		n += times
	}
	return n
}

func (nem *nemesis) randomDuration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(nem.rng.Int64N(int64(hi-lo)))
}

// injectUntil injects faults until end, and then until checkActivity returns nil. It fails the test if that takes
// longer than activityTimeout.
func (nem *nemesis) injectUntil(ctx context.Context, end time.Time, checkActivity func() error) {
	for time.Now().Before(end) {
		nem.injectOne(ctx)
	}
	deadline := time.Now().Add(activityTimeout)
	for err := checkActivity(); err != nil; err = checkActivity() {
		if time.Now().After(deadline) {
			nem.t.Error(err)
			return
		}
		nem.injectOne(ctx)
	}
}

// injectOne lets the cluster run briefly, injects a fault, heals it, and waits for the cluster to be ready. A fault
// injected while the cluster is still down would have no effect.
func (nem *nemesis) injectOne(ctx context.Context) {
	sleep(ctx, nem.randomDuration(200*time.Millisecond, 800*time.Millisecond))
	kinds := append(nem.processFaults(ctx), nem.networkFaults(ctx)...)
	// Every third fault kills the Raft leader, so that even a short run has leader changes. Each of the other kinds
	// is used once before any is repeated.
	k := kinds[0]
	if nem.total()%3 != 0 {
		k = kinds[1+nem.rng.IntN(len(kinds)-1)]
		for nem.counts[k.name] > nem.total()/len(kinds) {
			k = kinds[1+nem.rng.IntN(len(kinds)-1)]
		}
	}
	k.inject()
	nem.counts[k.name]++
	nem.cluster.AwaitReady()
}

// faultKind is a named fault that can be injected into a cluster.
type faultKind struct {
	name   string
	inject func()
}

// shortDuration and longDuration return a random duration for a fault.
func (nem *nemesis) shortDuration() time.Duration {
	return nem.randomDuration(50*time.Millisecond, 300*time.Millisecond)
}
func (nem *nemesis) longDuration() time.Duration {
	return nem.randomDuration(700*time.Millisecond, 2500*time.Millisecond)
}

func (nem *nemesis) randomNode() *testcluster.Node {
	return nem.cluster.Nodes[nem.rng.IntN(len(nem.cluster.Nodes))]
}

func (nem *nemesis) processFaults(ctx context.Context) []faultKind {
	leader, target := nem.cluster.Leader(), nem.randomNode()
	return []faultKind{
		{"kill the Raft leader", func() { nem.kill(ctx, nem.shortDuration(), leader) }},
		{"pause the Raft leader for long", func() { nem.pauseNode(ctx, nem.longDuration(), leader) }},
		{"kill any", func() { nem.kill(ctx, nem.longDuration(), target) }},
		{"pause any briefly", func() { nem.pauseNode(ctx, nem.shortDuration(), target) }},
		{"stop any in order", func() {
			if slices.Contains(nem.spared, target) {
				nem.pauseNode(ctx, nem.shortDuration(), target)
				return
			}
			target.Terminate()
			target.Wait()
			target.Start()
		}},
		{"kill a majority", func() { nem.kill(ctx, nem.shortDuration(), nem.majorityExcept(target)...) }},
		{"kill all", func() { nem.kill(ctx, nem.shortDuration(), nem.cluster.Nodes...) }},
	}
}

// majorityExcept returns a majority of the nodes that does not include n.
func (nem *nemesis) majorityExcept(n *testcluster.Node) []*testcluster.Node {
	return nem.cluster.NodesExcept(n)[:len(nem.cluster.Nodes)/2+1]
}

func (nem *nemesis) networkFaults(ctx context.Context) []faultKind {
	links, leader, target := nem.cluster.Links, nem.cluster.Leader(), nem.randomNode()
	during := func(d time.Duration, damage func()) {
		damage()
		sleep(ctx, d)
		links.HealAll()
	}
	each := func(n *testcluster.Node, do func(from, to string), out, in bool) {
		for _, other := range nem.cluster.NodesExcept(n) {
			if out {
				do(n.Name, other.Name)
			}
			if in {
				do(other.Name, n.Name)
			}
		}
	}
	slow := func(from, to string) {
		links.Delay(from, to, nem.randomDuration(10*time.Millisecond, 120*time.Millisecond))
	}
	return []faultKind{
		{"isolate the Raft leader", func() { during(nem.longDuration(), func() { links.Isolate(leader.Name) }) }},
		{"isolate any", func() { during(nem.longDuration(), func() { links.Isolate(target.Name) }) }},
		{"cut what any dials", func() { during(nem.longDuration(), func() { each(target, links.Cut, true, false) }) }},
		{"cut what dials the Raft leader", func() { during(nem.longDuration(), func() { each(leader, links.Cut, false, true) }) }},
		{"cut one link", func() {
			to := nem.cluster.NodesExcept(target)[nem.rng.IntN(len(nem.cluster.Nodes)-1)]
			during(nem.longDuration(), func() { links.Cut(target.Name, to.Name) })
		}},
		{"delay all of any", func() { during(nem.longDuration(), func() { each(target, slow, true, true) }) }},
		{"reset all of any", func() { during(nem.shortDuration(), func() { each(target, links.Reset, true, true) }) }},
		{"isolate a majority from each other", func() {
			during(nem.shortDuration(), func() {
				for _, n := range nem.majorityExcept(target) {
					links.Isolate(n.Name)
				}
			})
		}},
	}
}

func (nem *nemesis) kill(ctx context.Context, duration time.Duration, nodes ...*testcluster.Node) {
	if len(nodes) == 1 && slices.Contains(nem.spared, nodes[0]) {
		duration = nem.longDuration() // a short pause causes no election
	}
	for _, n := range nodes {
		if slices.Contains(nem.spared, n) {
			n.Pause()
		} else {
			n.Kill()
		}
	}
	sleep(ctx, duration)
	for _, n := range nodes {
		if slices.Contains(nem.spared, n) {
			n.Resume()
		} else {
			n.Start()
		}
	}
}

func (nem *nemesis) pauseNode(ctx context.Context, duration time.Duration, n *testcluster.Node) {
	n.Pause()
	sleep(ctx, duration)
	n.Resume()
}
