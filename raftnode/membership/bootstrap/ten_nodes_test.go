package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

const numNodes = 10

// lookupOutage is an interval in which lookups return partial results.
type lookupOutage struct {
	from, until time.Duration
	hangs       bool // if false, the lookup fails immediately
	divisor     int  // only addresses whose index is a multiple of this are returned
}

// flakyDiscovery simulates one node's discovery: a growing set of addresses with intermittent outages.
type flakyDiscovery struct {
	begin   time.Time
	at      []time.Duration // when each node becomes discoverable
	outages []lookupOutage
	gaps    []lookupOutage // outages that are not reported as errors
}

var errSlow = errors.New("no response within 3s")

// find follows the contract of discover.Finder: it has a timeout and reports every failed lookup.
func (d *flakyDiscovery) find(ctx context.Context) ([]string, []error) {
	for _, t := range d.outages {
		now := time.Since(d.begin)
		if now < t.from || now >= t.until {
			continue
		}
		if !t.hangs {
			return d.known(now, t), []error{errLookup}
		}
		hang := time.NewTimer(min(t.until-now, 3*time.Second))
		select {
		case <-hang.C:
		case <-ctx.Done():
			hang.Stop()
			return nil, []error{ctx.Err()}
		}
		if time.Since(d.begin) < t.until {
			return d.known(now, t), []error{errSlow}
		}
	}
	now := time.Since(d.begin)
	for _, g := range d.gaps {
		if g.from <= now && now < g.until {
			return d.known(now, g), nil
		}
	}
	return d.known(now, lookupOutage{divisor: 1}), nil
}

func (d *flakyDiscovery) known(now time.Duration, t lookupOutage) (addrs []string) {
	for i, at := range d.at {
		if at <= now && i%t.divisor == 0 {
			addrs = append(addrs, addrOf(i))
		}
	}
	return addrs
}

// alwaysDiscovers reports whether one node's discovery returns another node whenever it succeeds.
type alwaysDiscovers func(from, to int) bool

// inRing links each node to the next, so that all nodes discover each other transitively.
func inRing(from, to int) bool { return to == (from+1)%numNodes }

// toOne links every node to one node, which itself is not guaranteed to discover any other.
func toOne(to int) alwaysDiscovers { return func(_, b int) bool { return b == to } }

func noFixedLinks(int, int) bool { return false }

// tenNodeScenario is a randomized scenario in which ten fresh nodes start at about the same time.
type tenNodeScenario struct {
	seed   uint64
	size   int
	order  []int // start order
	ids    []int
	apart  time.Duration
	delay  time.Duration
	hang   time.Duration
	finds  []*flakyDiscovery
	faults []fault
}

// discoveryCompleteAt is the time from which every lookup returns all addresses.
const discoveryCompleteAt = 20 * time.Second

func drawTenNodeScenario(t *rapid.T, size int, s alwaysDiscovers, withGaps bool) tenNodeScenario {
	all := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}
	ms := func(low, high int, name string) time.Duration {
		return time.Duration(rapid.IntRange(low, high).Draw(t, name)) * time.Millisecond
	}
	h := tenNodeScenario{
		seed: rapid.Uint64().Draw(t, "seed"), size: size,
		order: rapid.Permutation(all).Draw(t, "order"), ids: rapid.Permutation(all).Draw(t, "ids"),
		apart: rapid.SampledFrom([]time.Duration{0, time.Millisecond, 100 * time.Millisecond}).Draw(t, "apart"),
		delay: rapid.SampledFrom([]time.Duration{0, 5 * time.Millisecond, 300 * time.Millisecond}).Draw(t, "delay"),
		hang:  rapid.SampledFrom([]time.Duration{0, 50 * time.Millisecond, time.Second}).Draw(t, "hang"),
	}
	early := rapid.SampledFrom([]int{0, 0, 12000}).Draw(t, "early")
	late := early + rapid.SampledFrom([]int{0, 1000, 6000}).Draw(t, "late")
	draw := func() lookupOutage {
		from := rapid.SampledFrom([]time.Duration{0, 2500 * time.Millisecond, 7 * time.Second}).Draw(t, "from")
		return lookupOutage{from, from + ms(0, 8000, "for"), rapid.Bool().Draw(t, "hangs"),
			rapid.IntRange(2, numNodes+1).Draw(t, "part")}
	}
	for i := range numNodes {
		p := &flakyDiscovery{}
		for k := range numNodes {
			at := ms(early, late, "found")
			if s(i, k) {
				at = 0
			}
			p.at = append(p.at, at)
		}
		for range rapid.IntRange(0, 2).Draw(t, "trouble") {
			p.outages = append(p.outages, draw())
		}
		if withGaps && rapid.Bool().Draw(t, "gap") {
			p.gaps = append(p.gaps, draw())
		}
		h.finds = append(h.finds, p)
	}
	for range rapid.IntRange(0, 3).Draw(t, "faults") {
		f := fault{at: ms(0, 12000, "at"), node: rapid.IntRange(0, numNodes-1).Draw(t, "node"), crash: true}
		f.until = f.at + ms(0, 2500, "for")
		h.faults = append(h.faults, f)
	}
	return h
}

// run plays the scenario until all nodes are running and discovery is complete, and then checks the result.
func (sc tenNodeScenario) run(t *testing.T, check func(*simNetwork) error) (err error) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(sc.seed)
		defer w.stopAll()
		w.delay, w.writeDelay = sc.delay, sc.hang
		for i := range numNodes {
			n := w.add(fmt.Sprintf("n_%d", sc.ids[i]), sc.size, 3)
			sc.finds[i].begin = time.Now()
			n.cfg.DiscoverAddresses = sc.finds[i].find
		}
		s := schedule{faults: sc.faults}
		for i := range numNodes {
			s.starts = append(s.starts, time.Duration(slices.Index(sc.order, i))*sc.apart)
		}
		s.injectFaults(t, w)
		w.reduceDelays()
		time.Sleep(discoveryCompleteAt - time.Since(sc.finds[0].begin))
		if err = check(w); err == nil {
			err = w.checkSingleCluster()
		}
		if err != nil {
			for _, n := range w.nodes {
				err = fmt.Errorf("%w\n%s at %s: promised %v, met %v, %s %v", err, n.cfg.ID, n.addr, n.storedPromises(), n.discoveredCluster(), n.waitReason(),
					n.failure())
			}
		}
	})
	return err
}

// expectSingleCluster returns a check that size nodes have bootstrapped a cluster and all other nodes have discovered
// it.
func expectSingleCluster(size int) func(*simNetwork) error {
	return func(w *simNetwork) error {
		if eventually(2*time.Minute, func() bool { f, m := w.count(); return f+m == numNodes }) {
			if f, _ := w.count(); f == size {
				return nil
			}
		}
		f, m := w.count()
		return fmt.Errorf("%d nodes bootstrapped a cluster and %d discovered it, of %d in total", f, m, numNodes)
	}
}

// count returns how many nodes have bootstrapped a cluster and how many have discovered one.
func (sn *simNetwork) count() (formed, met int) {
	for _, n := range sn.nodes {
		if _, ok := n.bootstrapped(); ok {
			formed++
		}
		if n.discoveredCluster() != nil {
			met++
		}
	}
	return formed, met
}

// There must be exactly one cluster as long as every node transitively discovers one common node, however slow,
// partial or faulty discovery is.
func TestTenNodes_FlakyDiscovery_OneCluster(t *testing.T) {
	for _, size := range []int{3, 5, 10} {
		t.Run(fmt.Sprint("of ", size), func(t *testing.T) {
			checkProperty(t, numTenNodeRuns, func(rt *rapid.T) {
				s := inRing
				if rapid.Bool().Draw(rt, "one") {
					s = toOne(rapid.IntRange(0, numNodes-1).Draw(rt, "to"))
				}
				if err := drawTenNodeScenario(rt, size, s, false).run(t, expectSingleCluster(size)); err != nil {
					rt.Fatal(err)
				}
			})
		})
	}
}

// If the cluster size is more than half of the nodes, discovery may omit any node for any length of time, and nodes
// may forget their peers in a crash. There must never be two clusters, and without crashes there must be one.
func TestTenNodes_MajorityClusterSize_NoSplitBrain(t *testing.T) {
	for _, size := range []int{6, 10} {
		t.Run(fmt.Sprint("of ", size), func(t *testing.T) {
			checkProperty(t, numTenNodeRuns, func(rt *rapid.T) {
				h := drawTenNodeScenario(rt, size, noFixedLinks, true)
				check := expectSingleCluster(size)
				if len(h.faults) > 0 {
					check = func(w *simNetwork) error {
						w.awaitBootstrapped(size, time.Minute) // a crash may leave the nodes waiting for an operator
						return nil
					}
				}
				if err := h.run(t, check); err != nil {
					rt.Fatal(err)
				}
			})
		})
	}
}

// The random scenarios above need not bootstrap a cluster after a crash. These do, because discovery is complete from
// the start, so that a node finds the same peers again. The node crashes before or after it has promised.
func TestTenNodes_CrashWithCompleteDiscovery_OneCluster(t *testing.T) {
	all := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}
	for _, size := range []int{6, 10} {
		for _, at := range []time.Duration{DefaultStabilityWindow / 2, 2 * DefaultStabilityWindow} {
			t.Run(fmt.Sprintf("of %d, crash after %v", size, at), func(t *testing.T) {
				h := tenNodeScenario{size: size, order: all, ids: all}
				h.faults = []fault{{at: at, until: at + time.Second, crash: true}}
				for range numNodes {
					h.finds = append(h.finds, &flakyDiscovery{at: make([]time.Duration, numNodes)})
				}
				if err := h.run(t, expectSingleCluster(size)); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// This test shows the limit of any bootstrap protocol. Two halves that never discover each other bootstrap two
// clusters, unless the cluster size is more than half of the nodes, in which case they bootstrap none.
func TestBootstrap_DisjointSets_SplitBrainUnlessMajority(t *testing.T) {
	for size, groups := range map[int]int{3: 2, 4: 0} {
		synctest.Test(t, func(t *testing.T) {
			w := newSimNetwork(1)
			defer w.stopAll()
			for i := range 6 {
				n := w.add(fmt.Sprint("n_", i), size, 3)
				half := i / 3 * 3
				n.useDiscovery(addrsOf(half, half+1, half+2)...)
				n.start(t)
			}
			time.Sleep(5 * time.Minute)
			clusters := map[string]bool{}
			for _, n := range w.nodes {
				if r, ok := n.bootstrapped(); ok {
					clusters[r.ClusterID] = true
				}
			}
			if len(clusters) != groups {
				t.Errorf("cluster size %d: got %d clusters, want %d", size, len(clusters), groups)
			}
		})
	}
}
