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
	searchFor  = flag.Duration("search", 0, "how long TestSearch runs new histories; 0: only a few")
	searchSeed = flag.Uint64("search-seed", 1, "the first seed of TestSearch")
	searchOn   = flag.Bool("search-on", false, "TestSearch goes on after a failure")
	searchPlay = flag.String("search-scene", "", "TestSearch plays only the scenes with this in their name")
	searchOnce = flag.Bool("search-once", false, "TestSearch runs the first seed only, and shows its trace")
)

// everydaySeeds is how many histories TestSearch runs without flags.
var everydaySeeds = uint64(testenv.Cases(1, 3))

// TestSearch runs random histories of a group: clients, faults that strike at the moment of an
// event, and calm phases in which the group must serve again. Each seed is one history.
func TestSearch(t *testing.T) {
	t.Parallel()
	var next atomic.Uint64
	next.Store(*searchSeed)
	begin, sum := time.Now(), newSummary()
	more := func(seed uint64) bool {
		switch {
		case *searchOnce:
			return seed == *searchSeed
		case *searchFor > 0:
			return time.Since(begin) < *searchFor
		}
		// The acts of a history are drawn, and can lack clients. Then a few more histories follow.
		return seed < *searchSeed+everydaySeeds || seed < *searchSeed+15 && !sum.didEnough()
	}
	t.Run("all", func(t *testing.T) {
		for i := range 2 {
			t.Run(fmt.Sprint("worker", i), func(t *testing.T) {
				t.Parallel()
				for seed := next.Add(1) - 1; more(seed) && (*searchOn || !t.Failed()); seed = next.Add(1) - 1 {
					t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { searchOne(t, seed, sum) })
				}
			})
		}
	})
	if !*searchOnce && *searchPlay == "" && !t.Failed() {
		sum.demand(t)
	}
	t.Logf("%v: %s", time.Since(begin).Round(time.Second), sum)
}

// searchOne runs the history of one seed in fake time.
func searchOne(t *testing.T, seed uint64, sum *summary) {
	root := dataRoot(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.BuiltAfter.AddDate(0, 1, 0)))
		if seed%5 == 3 && *searchPlay == "" || *searchPlay == "pods" {
			searchPods(t, root, seed, sum)
			return
		}
		s := newSearch(t, root, seed, sum)
		defer s.end()
		s.run()
	})
}

// summary counts what all histories did.
type summary struct {
	mu     sync.Mutex
	counts map[string]int
}

func newSummary() *summary { return &summary{counts: map[string]int{}} }

func (s *summary) add(what string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[what] += n
}

// didEnough reports whether the histories did enough to tell anything.
func (s *summary) didEnough() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts["histories"]
	return n > 0 && s.counts["calls"] >= 20*n && s.counts["snapshots loaded"] >= n
}

// demand fails a run that did too little, or in which a fault never struck.
func (s *summary) demand(t *testing.T) {
	if !s.didEnough() {
		t.Errorf("too little: %s", s)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts["histories"]
	for i := range faults {
		if n >= 100 && s.counts["fault: "+faults[i].name] == 0 {
			t.Errorf("the fault %q never struck in %d histories", faults[i].name, n)
		}
	}
}

func (s *summary) String() (text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(s.counts)) {
		text += fmt.Sprintf("%s %d, ", what, s.counts[what])
	}
	return text
}
