package raftnode

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var (
	simDurationFlag = flag.Duration("simulate", 0, "how long TestSimulation runs new histories; 0: only a few")
	simSeedFlag     = flag.Uint64("simulate-seed", 1, "the first seed of TestSimulation")
	simContinueFlag = flag.Bool("simulate-keep-going", false, "continue TestSimulation after a failure")
	simScenarioFlag = flag.String("simulate-scenario", "", "TestSimulation plays only the scenes with this in their name")
	simOnceFlag     = flag.Bool("simulate-once", false, "TestSimulation runs the first seed only, and shows its trace")
)

// defaultSimSeeds is the number of simulations that TestSimulation runs without flags.
var defaultSimSeeds = uint64(testenv.NumCases(1, 3))

// TestSimulation runs randomized simulations of a cluster, one per seed. Each has clients, faults that are injected at
// the moment of an event, and heal phases in which the cluster must serve again.
func TestSimulation(t *testing.T) {
	t.Parallel()
	var next atomic.Uint64
	next.Store(*simSeedFlag)
	begin, sum := time.Now(), newSimStats()
	more := func(seed uint64) bool {
		switch {
		case *simOnceFlag:
			return seed == *simSeedFlag
		case *simDurationFlag > 0:
			return time.Since(begin) < *simDurationFlag
		}
		// The phases of a simulation are random and may include no clients. In that case, run a few more seeds.
		return seed < *simSeedFlag+defaultSimSeeds || seed < *simSeedFlag+15 && !sum.hasEnoughCoverage()
	}
	workers := 2
	if *simDurationFlag == 0 { // a spare worker would keep starting seeds until the first one has added its coverage
		workers = min(workers, int(defaultSimSeeds))
	}
	t.Run("all", func(t *testing.T) {
		for i := range workers {
			t.Run(fmt.Sprint("worker", i), func(t *testing.T) {
				t.Parallel()
				for seed := next.Add(1) - 1; more(seed) && (*simContinueFlag || !t.Failed()); seed = next.Add(1) - 1 {
					t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { simulateSeed(t, seed, sum) })
				}
			})
		}
	})
	if !*simOnceFlag && *simScenarioFlag == "" && !t.Failed() {
		sum.checkCoverage(t)
	}
	t.Logf("%v: %s", time.Since(begin).Round(time.Second), sum)
}

// simulateSeed runs the simulation for one seed in fake time.
func simulateSeed(t *testing.T, seed uint64, sum *simStats) {
	root := dataRoot(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.MinWallClock.AddDate(0, 1, 0)))
		if seed%5 == 3 && *simScenarioFlag == "" || *simScenarioFlag == "pods" {
			simulatePods(t, root, seed, sum)
			return
		}
		s := newSimulation(t, root, seed, sum)
		defer s.shutdown()
		s.run()
	})
}

// simStats counts what happened across all simulations.
type simStats struct {
	mu     sync.Mutex
	counts map[string]int
}

func newSimStats() *simStats { return &simStats{counts: map[string]int{}} }

func (s *simStats) add(what string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[what] += n
}

// hasEnoughCoverage reports whether the simulations did enough for a pass to be meaningful.
func (s *simStats) hasEnoughCoverage() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts["histories"]
	return n > 0 && s.counts["calls"] >= 20*n && s.counts["snapshots loaded"] >= n
}

// checkCoverage fails the test if the simulations did too little, or if a long run never injected one of the faults.
func (s *simStats) checkCoverage(t *testing.T) {
	if !s.hasEnoughCoverage() {
		t.Errorf("too little: %s", s)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts["histories"]
	if n >= 100 && s.counts["silent holders replaced"] == 0 {
		t.Errorf("no silent holder was replaced in %d histories", n)
	}
	for i := range simFaults {
		if n >= 100 && s.counts["fault: "+simFaults[i].name] == 0 {
			t.Errorf("the fault %q was never injected in %d histories", simFaults[i].name, n)
		}
	}
}

func (s *simStats) String() (text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(s.counts)) {
		text += fmt.Sprintf("%s %d, ", what, s.counts[what])
	}
	return text
}
