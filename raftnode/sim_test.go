package raftnode

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var (
	simDurationFlag = flag.Duration("simulate", 0, "how long TestSimulation runs new histories; 0: only a few")
	simContinueFlag = flag.Bool("simulate-keep-going", false, "continue TestSimulation after a failure")
	simScenarioFlag = flag.String("simulate-scenario", "", "TestSimulation plays only the scenes with this in their name")
	simOnceFlag     = flag.Bool("simulate-once", false, "TestSimulation runs the first seed only, and shows its trace")
)

// defaultSimSeeds is the number of simulations that TestSimulation runs without flags.
var defaultSimSeeds = testenv.NumCases(1, 3)

// maxExtraSimSeeds limits the simulations that TestSimulation adds until it has enough coverage. The phases of a
// simulation are random, and about a third of all simulations have no clients.
const maxExtraSimSeeds = 30

// minRequiredEvents is how often each kind of fault must have struck a holder.
const minRequiredEvents = 5

// TestSimulation runs randomized simulations of a cluster, one per seed. Each has clients, faults that are injected at
// the moment of an event, and heal phases in which the cluster must serve again.
func TestSimulation(t *testing.T) {
	t.Parallel()
	begin, sum := time.Now(), newSimStats()
	var mu sync.Mutex
	next, started, extra := testenv.Seed(t), 0, 0
	takeSeed := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case *simOnceFlag:
			ok = started == 0
		case *simDurationFlag == 0 && started < defaultSimSeeds, time.Since(begin) < *simDurationFlag:
			ok = true
		case *simScenarioFlag == "" && len(sum.missingCoverage()) > 0:
			extra++
			ok = extra <= maxExtraSimSeeds
		}
		seed, next = next, testenv.NextSeed(next)
		started++
		return seed, ok
	}
	workers := 2
	if *simDurationFlag == 0 { // a spare worker would keep starting seeds until the first one has added its coverage
		workers = min(workers, defaultSimSeeds)
	}
	t.Run("all", func(t *testing.T) {
		for i := range workers {
			t.Run(fmt.Sprint("worker", i), func(t *testing.T) {
				t.Parallel()
				for seed, ok := takeSeed(); ok && (*simContinueFlag || !t.Failed()); seed, ok = takeSeed() {
					t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { simulateSeed(t, seed, sum) })
				}
			})
		}
	})
	if !*simOnceFlag && *simScenarioFlag == "" && !t.Failed() {
		for _, missing := range sum.missingCoverage() {
			t.Error(missing)
		}
	}
	t.Logf("%v: %s", time.Since(begin).Round(time.Second), sum)
}

// simulateSeed runs the simulation for one seed in fake time.
func simulateSeed(t *testing.T, seed uint64, sum *simStats) {
	defer func() {
		if t.Failed() {
			t.Logf("seed %d; repeat it with: TEST_SEED=%[1]d go test ./raftnode -run 'TestSimulation$' -simulate-once",
				seed)
		}
	}()
	root := dataRoot(t)
	runBubble(t, func(t *testing.T) {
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

// missingCoverage describes what the simulations must still do for a pass to be meaningful. A long run must also have
// injected every fault.
func (s *simStats) missingCoverage() (missing []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts["histories"]
	if calls, snapshots := s.counts["calls"], s.counts["snapshots loaded"]; n == 0 || calls < 20*n || snapshots < n {
		missing = append(missing, fmt.Sprintf("only %d calls and %d snapshots in %d histories", calls, snapshots, n))
	}
	required := []string{StatHolderClosed, StatHolderReset, StatPlainForceReleased, "linearizable reads"}
	if runtime.GOOS == "linux" { // the proof needs /proc
		required = append(required, StatProvenDirect)
	}
	for _, what := range required {
		if s.counts[what] < minRequiredEvents {
			missing = append(missing, fmt.Sprintf("only %d %s in %d histories", s.counts[what], what, n))
		}
	}
	if n < 100 {
		return missing
	}
	if s.counts["silent holders replaced"] == 0 {
		missing = append(missing, fmt.Sprintf("no silent holder was replaced in %d histories", n))
	}
	if s.counts[StatPlainTransferred] == 0 {
		missing = append(missing, fmt.Sprintf("no %s in %d histories", StatPlainTransferred, n))
	}
	for _, fault := range simFaults {
		if s.counts["fault: "+fault.name] == 0 {
			missing = append(missing, fmt.Sprintf("the fault %q was never injected in %d histories", fault.name, n))
		}
	}
	return missing
}

func (s *simStats) String() (text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(s.counts)) {
		text += fmt.Sprintf("%s %d, ", what, s.counts[what])
	}
	return text
}
