package raftnode

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// search is one random history of a group.
type search struct {
	w        *world
	seed     uint64
	rng      *rand.Rand // of the main goroutine
	sum      *summary
	h        *clientHistory // of the clients since the last recovery
	boxes    []*box
	cluster  string      // made by the last recovery
	hopeless bool        // a disk was lost while the group shrank to voters that are all needed: it can only be recovered
	spares   int         // wanted
	jobs     chan func() // faults for the main goroutine, one at a time
	begun    time.Time
	over     chan struct{}  // closed at the end
	calls    sync.WaitGroup // of administrators, and of sidecars that leave

	mu     sync.Mutex
	armed  []*step
	trace  []string
	vain   []lease.Command               // acquires of clients that were never told that they hold
	made   map[string]made               // configurations, by their text
	known  raft.Configuration            // the latest that was committed
	newest uint64                        // its index
	recent map[string]raft.Configuration // the last one in the log of each box
	wiped  map[raft.ServerID]time.Time   // when the nodes went down whose disks are gone
}

// box is a host of a search.
type box struct {
	*host
	s        *search
	id       raft.ServerID // of its last node; changed, like down, unsound, obsolete and cut, under s.mu
	logged   bool          // its disk has a log
	ledger   *ledger       // of its last node's cluster
	down     time.Time     // since when; zero: it is up
	ran      bool          // it was started once
	unsound  bool          // its disk was reverted, and it was not given a fresh one since
	obsolete bool          // it is of a replaced cluster
	cut      time.Time     // since when it is cut off; zero: it is not
	slow     atomic.Bool   // its next write is slow
	older    *older        // a copy of its disk
}

// made is how a configuration came to be.
type made struct {
	at    time.Time
	alive map[raft.ServerID]bool
}

const (
	founders  = 3
	spareDisk = 4 // boxes that start later, if at all
)

func newSearch(t *testing.T, root string, seed uint64, sum *summary) *search {
	rng := rand.New(rand.NewPCG(seed, 1))
	w := &world{t: t, net: simnet.New(), root: root, timing: []Timing{Fast, LAN}[rng.IntN(2)], ledger: newLedger(t)}
	spares := []int{0, 1, 1}[rng.IntN(3)]
	if *searchPlay != "" {
		spares = 0 // a spare would replace the member that some scenes need
		if slices.ContainsFunc(slices.Concat(scenes, partialScenes), func(one scene) bool {
			return one.spare && strings.Contains(one.name, *searchPlay)
		}) {
			spares = 1
		}
	}
	threshold, trailing := []uint64{1, 8, 32}[rng.IntN(3)], []uint64{1, 16}[rng.IntN(2)]
	w.tune = func(c *raft.Config) {
		c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, threshold, trailing
	}
	s := &search{w: w, seed: seed, rng: rng, sum: sum, h: newHistory(), spares: spares, jobs: make(chan func(), 1000),
		begun: time.Now(), over: make(chan struct{}),
		made: map[string]made{}, recent: map[string]raft.Configuration{}, wiped: map[raft.ServerID]time.Time{}}
	size := founders + spares + rng.IntN(2)
	for i := range size + spareDisk {
		name := fmt.Sprintf("n%d", i+1)
		b := &box{s: s, ledger: w.ledger, down: time.Now()}
		b.host = &host{w: w, name: name, clock: newSkewedClock(1 + 0.001*float64(i%3-1)), dir: filepath.Join(root, name),
			fatals: make(chan error, 8)}
		b.also = func(c *Config) {
			c.ClusterSize, c.Voters, c.Spares = founders, founders, spares
			if c.Existing = s.founded(); !c.Existing {
				c.Join = addresses(w.hosts[:size])
			}
			if b.older != nil && b.older.same {
				c.instance = b.older.instance
			}
		}
		b.deps, b.serve, b.disk = b.observe, b.serveAPI, newDisk(seed+uint64(i))
		w.hosts = append(w.hosts, b.host)
		s.boxes = append(s.boxes, b)
	}
	s.note("%d sidecars, %d spares wanted, timing %s, snapshots after %d entries, %d kept", size, spares, w.timing.Name,
		threshold, trailing)
	s.heal()
	for _, b := range s.boxes[:size] {
		b.up()
	}
	return s
}

func addresses(hosts []*host) (all []string) {
	for _, h := range hosts {
		all = append(all, h.addr())
	}
	return all
}

func (s *search) founded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.known.Servers) > 0
}

// run is the history: storms of faults, and after each a calm in which the group must serve.
func (s *search) run() {
	go s.watchConfigurations()
	s.mustServe("at the start", 30*time.Second)
	storm := func() { s.storm(time.Duration(6+s.rng.IntN(12)) * time.Second) }
	few := s.drawScenes()
	scene := func() { s.play(few[s.rng.IntN(len(few))]) }
	for range 2 + s.rng.IntN(2) {
		acts, kind := []func(){storm, s.calm}, s.rng.IntN(8)
		if *searchPlay != "" {
			kind = 2
		}
		switch kind {
		case 0:
			acts = []func(){func() { s.copyDisk() }, storm, s.calm}
		case 1:
			acts = []func(){s.replaceGroup, storm, s.calm}
		case 2, 3, 4, 5:
			acts = []func(){scene, scene, scene}
		}
		for _, act := range acts {
			if act(); s.w.t.Failed() || s.hopeless {
				return
			}
		}
	}
	s.returnOld()
	s.check()
	s.sum.add("histories", 1)
	s.sum.add("snapshots loaded", s.w.restores)
}

// check holds what clients were told against the log.
func (s *search) check() {
	s.h.check(s.w.t, s.w.ledger)
	s.sum.add("calls", len(s.h.calls))
}

// storm runs clients and lets faults strike.
func (s *search) storm(length time.Duration) {
	until := time.Now().Add(length)
	s.arm(length)
	var clients sync.WaitGroup
	for i := range 5 {
		c := s.newClient(fmt.Sprint("c", i))
		clients.Go(func() { s.live(c, until) })
	}
	finish := s.programs(until)
	for timer := time.After(length); timer != nil; {
		select {
		case job := <-s.jobs:
			job()
		case <-timer:
			timer = nil
		}
	}
	s.disarm()
	s.bury()
	s.revive(s.casualties())
	s.mustServe("after a storm", 30*time.Second)
	clients.Wait()
	finish()
	s.calls.Wait()
}

// end stops every node and prints the trace of a failure.
func (s *search) end() {
	close(s.over)
	s.disarm()
	s.calls.Wait()
	if s.w.t.Failed() || *searchOnce {
		s.mu.Lock()
		s.w.t.Logf("seed %d; repeat it with: go test ./raftnode -run 'TestSearch$' -search-once -search-seed %d\n%s", s.seed,
			s.seed, strings.Join(s.trace, "\n"))
		s.mu.Unlock()
	}
	s.w.end()
	time.Sleep(2 * time.Hour) // time stops when this goroutine ends, and clients repeat releases for an hour
}

// note adds a line to the trace.
func (s *search) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace = append(s.trace, fmt.Sprintf("%9.3f ", time.Since(s.begun).Seconds())+fmt.Sprintf(format, args...))
}

func (s *search) fail(format string, args ...any) {
	s.note("FAILED: "+format, args...)
	s.w.t.Errorf(format, args...)
}

// mustServe demands that a free lock is granted in time. If the voters that are needed cannot be
// reached, it brings all back, and demands it once more, unless that is hopeless.
func (s *search) mustServe(when string, limit time.Duration) bool {
	if s.serves(when, limit) || s.excused() && s.serves(when, limit) {
		return true
	}
	if s.hopeless {
		s.note("given up: a disk was lost while the group shrank")
		s.sum.add("shrunk and lost", 1)
		return false
	}
	s.bury() // a node that ended itself says more
	s.fail("STUCK: %s no lock is granted for %v\n%s\n%s", when, limit, s.state(), goroutines())
	return false
}

// goroutines returns the stacks of all goroutines of this history: of others, another history may
// run in the same process.
func goroutines() string {
	all := make([]byte, 64<<20)
	all = all[:runtime.Stack(all, true)]
	own, rest, _ := strings.Cut(string(all), "\n\n")
	_, bubble, _ := strings.Cut(strings.SplitN(own, "\n", 2)[0], "synctest ")
	mine := []string{own}
	for one := range strings.SplitSeq(rest, "\n\n") {
		if strings.Contains(strings.SplitN(one, "\n", 2)[0], bubble) {
			mine = append(mine, one)
		}
	}
	return strings.Join(mine, "\n\n")
}

func (s *search) serves(when string, limit time.Duration) bool {
	begin := time.Now()
	for time.Since(begin) < limit {
		b := s.boxes[s.rng.IntN(len(s.boxes))]
		n := b.host.up()
		if n == nil || b.obsolete {
			time.Sleep(time.Millisecond)
			continue
		}
		name := fmt.Sprintf("probe-%d", time.Now().UnixNano())
		out, err := n.Acquire(within(2*time.Second), lockCommand(name, name, time.Second, 1), 0)
		if err == nil && out.Standing == lease.Holding {
			s.note("serves %s, after %v", when, time.Since(begin))
			return true
		}
		time.Sleep(20 * time.Millisecond)
	}
	return false
}
