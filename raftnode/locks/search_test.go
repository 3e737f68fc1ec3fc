package locks

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var (
	searchCount = flag.Uint64("search", uint64(testenv.Cases(50, 200)), "how many random histories to run")
	searchSeed  = flag.Uint64("search-seed", 1, "the seed of the first history")
)

// TestService_RandomFaults_KeepsPromises runs random histories of three sidecars. Clients use locks,
// elections and explicit leases, and often change the sidecar. The links lose, delay and repeat
// commands. In some histories sidecars crash, or an administrator forces releases. The test checks
// these promises of docs/guarantees.md:
//
//   - No client gets a name while another one may rely on having it (P1, P3, P13).
//   - A client that was told wait_timeout or lock_held gets the name only if it asks again (P8).
//   - An error is outcome_unknown, or the command is never applied (P10).
//   - After all clients have gone, no lease is left (P4).
func TestService_RandomFaults_KeepsPromises(t *testing.T) {
	for seed := *searchSeed; seed < *searchSeed+*searchCount && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newSearch(t, seed).run() })
		})
	}
}

// search is one random history. The mutex of the group guards all fields that change, except
// sidecars.
type search struct {
	*memoryGroup
	t        *testing.T
	seed     uint64
	rng      *rand.Rand // of the faults
	calm     bool       // there are no more faults
	trace    []string
	sidecars [3]atomic.Pointer[Service]

	believed map[place]belief
	left     map[departure]bool // clients that were told that they are not in the queue
	accepted map[uint32]bool    // attempts that the group has granted or queued
	denied   map[uint32]error   // attempts of which the client was told that nothing happened
}

func newSearch(t *testing.T, seed uint64) *search {
	s := &search{memoryGroup: newMemoryGroup(), t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)),
		believed: map[place]belief{}, left: map[departure]bool{}, accepted: map[uint32]bool{}, denied: map[uint32]error{}}
	s.memoryGroup.applied = s.check
	return s
}

// run lets clients work for a minute, while faults happen. Then nothing may be left of them.
func (s *search) run() {
	ctx, stop := context.WithCancel(s.t.Context())
	var running, clients sync.WaitGroup
	defer running.Wait()
	defer stop()
	crash := [len(s.sidecars)]context.CancelFunc{}
	start := func(i int) {
		ctx, cancel := context.WithCancel(ctx)
		crash[i] = cancel
		name := fmt.Sprint("n", i)
		s.sidecars[i].Store(startService(ctx, badLink{s}, name, &running))
	}
	for i := range s.sidecars {
		start(i)
	}
	until := time.Now().Add(time.Minute)
	repeat := func(pause time.Duration, f func()) {
		clients.Go(func() {
			for time.Now().Before(until) {
				time.Sleep(s.upTo(pause))
				f()
			}
		})
	}
	for i := range 4 {
		repeat(500*time.Millisecond, newSearchClient(s, i).once)
	}
	if s.seed%3 != 0 {
		repeat(time.Second, s.forceRelease)
	}
	if s.crashes() {
		repeat(15*time.Second, func() {
			i := s.below(len(s.sidecars))
			s.note("n%d crashes", i)
			crash[i]()
			start(i)
		})
	}
	clients.Wait()
	s.checkEnd()
	if s.t.Failed() {
		s.t.Logf("repeat this with -search-seed %d -search 1\n%s", s.seed, strings.Join(s.trace, "\n"))
	}
}

// crashes reports whether sidecars crash in this history.
func (s *search) crashes() bool { return s.seed%2 == 0 }

// forceRelease ends a grant, as an administrator does who believes that its holder is dead.
func (s *search) forceRelease() {
	c := lease.Command{Op: lease.OpForceRelease, Space: lease.Locks, Name: searchNames[s.below(len(searchNames))], Why: "dead"}
	a, _ := s.Read(s.t.Context(), lease.Query{Kind: lease.QueryName, Space: c.Space, Name: c.Name})
	if a.Info.HolderCount == 0 {
		return
	}
	c.Token = a.Info.Holders[0].Token
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	_, _ = s.sidecars[s.below(len(s.sidecars))].Load().Do(ctx, c) // the holder may be gone by now
}

// below returns a random number from 0 to n-1, for a fault.
func (s *search) below(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rng.IntN(n)
}

func (s *search) upTo(d time.Duration) time.Duration { return time.Duration(s.below(int(d))) }

// note adds a line to the trace, which is shown if the history fails.
func (s *search) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteLocked(format, args...)
}

func (s *search) noteLocked(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf("%8.3f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

// fail reports a broken promise. s.mu is locked.
func (s *search) fail(format string, args ...any) {
	s.t.Helper()
	s.noteLocked("FAILED: "+format, args...)
	s.t.Errorf(format, args...)
}
