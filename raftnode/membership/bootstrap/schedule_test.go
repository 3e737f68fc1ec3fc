package bootstrap

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
	"pgregory.net/rapid"
)

// These are the numbers of random cases per property, for small and for ten-node simulations. -rapid.checks overrides
// them.
var (
	numSchedules   = testenv.NumCases(100, 400)
	numTenNodeRuns = testenv.NumCases(3, 10)
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the simulations are small
	os.Exit(m.Run())
}

// checkProperty checks a property against n random cases.
func checkProperty(t *testing.T, n int, property func(*rapid.T)) {
	t.Helper()
	testenv.ConfigureRapid(t, n)
	rapid.Check(t, property)
}

// fault is a crash or a one-way partition during an interval.
type fault struct {
	at, until  time.Duration
	node, peer int
	crash      bool // if false, a partition from node to peer
}

// schedule is one randomized scenario.
type schedule struct {
	seed   uint64
	size   int
	voters int
	ids    []string
	joins  [][]string
	starts []time.Duration
	delay  time.Duration
	hang   time.Duration
	faults []fault
	inits  map[int]int64 // when `sidelock init` starts, in nanoseconds, by node; if empty, the nodes need none
}

const faultWindow = 8 * time.Second

func drawSchedule(t *rapid.T, joins func(*rapid.T, int) [][]string, cuts bool) schedule {
	size := rapid.IntRange(2, 3).Draw(t, "size")
	total := size + rapid.IntRange(0, 3).Draw(t, "extra")
	s := schedule{seed: rapid.Uint64().Draw(t, "seed"), size: size, voters: rapid.IntRange(1, size).Draw(t, "voters"),
		joins: joins(t, total)}
	order := rapid.Permutation([]int{0, 1, 2, 3, 4, 5}[:total]).Draw(t, "ids")
	ms := func(max int, name string) time.Duration {
		return time.Duration(rapid.IntRange(0, max).Draw(t, name)) * time.Millisecond
	}
	spread := rapid.SampledFrom([]int{0, 300, 3000, 6000}).Draw(t, "spread")
	for i := range total {
		s.ids = append(s.ids, fmt.Sprintf("n_%d", order[i]))
		s.starts = append(s.starts, ms(spread, "start"))
	}
	s.delay = rapid.SampledFrom([]time.Duration{0, 5 * time.Millisecond, 300 * time.Millisecond,
		700 * time.Millisecond}).Draw(t, "delay")
	s.hang = rapid.SampledFrom([]time.Duration{0, 50 * time.Millisecond, time.Second, 4 * time.Second}).Draw(t, "hang")
	for range rapid.IntRange(0, 5).Draw(t, "faults") {
		f := fault{at: ms(int(faultWindow.Milliseconds()), "at"), node: rapid.IntRange(0, total-1).Draw(t, "node"), crash: !cuts ||
			rapid.Bool().Draw(t, "crash")}
		f.until = f.at + ms(2500, "for")
		f.peer = rapid.IntRange(0, total-1).Draw(t, "peer")
		s.faults = append(s.faults, f)
	}
	return s
}

// run runs the schedule, heals all faults, and returns an error if the final state is wrong.
func (s schedule) run(t *testing.T) (err error) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(s.seed)
		defer w.stopAll()
		w.delay, w.writeDelay = s.delay, s.hang
		for i, id := range s.ids {
			w.add(id, s.size, s.voters, s.joins[i]...).cfg.NeedsInit = len(s.inits) > 0
		}
		ctx, stopInits := context.WithCancel(t.Context())
		defer stopInits()
		for i, at := range s.inits {
			w.wg.Go(func() {
				sleep(ctx, time.Duration(at))
				w.nodes[i].runInit(ctx)
			})
		}
		s.injectFaults(t, w)
		w.reduceDelays()
		if !w.awaitBootstrapped(s.size, 2*time.Minute) && !s.needsOperator(w) {
			err = fmt.Errorf("no cluster of %d after all faults healed", s.size)
			for _, n := range w.nodes {
				err = fmt.Errorf("%w\n%s: %v %s %v", err, n.cfg.ID, n.storedPromises(), n.waitReason(), n.failure())
			}
		}
		if wrong := w.checkSingleCluster(); wrong != nil {
			err = wrong
		}
	})
	return err
}

// needsOperator reports whether the nodes are stuck in a way that the protocol allows, and have reported it. A node
// without join addresses forgets all of its peers when it crashes. It may then promise a different list than a node
// that has promised in the meantime.
func (s schedule) needsOperator(w *simNetwork) bool {
	forgot := slices.ContainsFunc(s.faults, func(f fault) bool { return f.crash && len(s.joins[f.node]) == 0 })
	return forgot && slices.ContainsFunc(w.nodes, func(n *simNode) bool {
		return strings.Contains(fmt.Sprint(n.waitReason(), n.failure()), "To recover")
	})
}

// injectFaults plays the node starts and faults at their scheduled times. Afterward, all nodes are running and all
// partitions are healed.
func (s schedule) injectFaults(t *testing.T, w *simNetwork) {
	type event struct {
		at time.Duration
		do func()
	}
	var events []event
	for i, at := range s.starts {
		events = append(events, event{at, func() {
			if w.nodes[i].running() == nil {
				w.nodes[i].start(t)
			}
		}})
	}
	for _, f := range s.faults {
		n := w.nodes[f.node]
		if f.crash {
			events = append(events, event{f.at, n.crash}, event{f.until, func() {
				if n.running() == nil {
					n.start(t)
				}
			}})
			continue
		}
		events = append(events, event{f.at, func() { w.setCut(f.node, f.peer, true) }},
			event{f.until, func() { w.setCut(f.node, f.peer, false) }})
	}
	slices.SortStableFunc(events, func(a, b event) int { return int(a.at - b.at) })
	begin := time.Now()
	for _, e := range events {
		time.Sleep(e.at - time.Since(begin))
		e.do()
	}
	for _, n := range w.nodes {
		if n.running() == nil {
			n.start(t)
		}
	}
}

// ringJoins gives each node the address of the next one plus a random subset, so that every node can transitively
// discover every other.
func ringJoins(t *rapid.T, total int) [][]string {
	var joins [][]string
	for i := range total {
		j := []string{addrOf((i + 1) % total)}
		for k := range total {
			if rapid.Bool().Draw(t, "join") {
				j = append(j, addrOf(k))
			}
		}
		joins = append(joins, j)
	}
	return joins
}

// treeJoins gives each node but the first the address of one earlier node, so that unions grow late.
func treeJoins(t *rapid.T, total int) [][]string {
	joins := [][]string{nil}
	for i := 1; i < total; i++ {
		joins = append(joins, []string{addrOf(rapid.IntRange(0, i-1).Draw(t, "join"))})
	}
	return joins
}

// The schedules include crashes at any step, one-way partitions, slow messages and disks, and extra nodes. There must
// be one cluster at the end and never a second.
func TestBootstrap_RandomSchedule_NoSplitBrain(t *testing.T) {
	checkProperty(t, numSchedules, func(rt *rapid.T) {
		if err := drawSchedule(rt, ringJoins, true).run(t); err != nil {
			rt.Fatal(err)
		}
	})
}

// The join addresses form a tree, so nodes discover each other late, and the first ones may bootstrap before the last
// ones start.
func TestBootstrap_GrowingUnion_NoSplitBrain(t *testing.T) {
	checkProperty(t, numSchedules, func(rt *rapid.T) {
		s := drawSchedule(rt, treeJoins, false)
		if err := s.run(t); err != nil {
			rt.Fatal(err)
		}
	})
}
