package raftnode

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// maxRounds limits how often a randomized test repeats its workload until the run has had enough activity to be
// meaningful. No seed can guarantee that activity, because Raft's timers and the scheduler are random too.
const maxRounds = 10

// TestNemesis_RandomFaults_PreservesGuarantees runs clients against all nodes while links are cut, delayed and reset,
// nodes restart and lose power, leadership moves, and snapshots are installed. It then checks every response against
// the log (P1 to P10, P11, P13, P14, P18).
func TestNemesis_RandomFaults_PreservesGuarantees(t *testing.T) {
	type storm struct {
		size   int
		length time.Duration
		link   bool // one link is permanently cut
	}
	storms := []storm{{3, 25 * time.Second, false}, {3, 25 * time.Second, false}, {5, 20 * time.Second, false},
		{5, 25 * time.Second, true}}
	if *long {
		for i := range 40 {
			storms = append(storms, storm{3 + 2*(i%2), 3 * time.Minute, i%4 == 1})
		}
	}
	for i, s := range selectCases(storms) {
		t.Run(fmt.Sprintf("run %d, %d nodes", i, s.size), func(t *testing.T) {
			runCluster(t, s.size, func(tc *testCluster) { runNemesis(tc, s.length) },
				func(tc *testCluster) { tc.tune, tc.brokenLink = frequentSnapshots, s.link })
		})
	}
}

// runNemesis runs clients under faults for the given time and checks their history. It repeats that until there has
// been enough activity.
func runNemesis(tc *testCluster, length time.Duration) {
	rng := testenv.Rand(tc.t)
	for i, host := range tc.hosts {
		host.clock.setRate(1 + 0.001*float64(i%3-1))
		host.stop()
		host.disk = newSimDisk(rng.Uint64())
		host.start()
	}
	w := newNemesisWorkload(tc, rng)
	for range maxRounds {
		w.run(length)
		if enough := w.check(length); enough || tc.t.Failed() {
			return
		}
	}
	tc.t.Error("too little activity for a meaningful test")
}

// nemesisWorkload is a group of clients, and a nemesis that injects faults while they run.
type nemesisWorkload struct {
	cluster *testCluster
	history *clientHistory
	clients []*testClient
	nemesis *nemesis
}

func newNemesisWorkload(tc *testCluster, rng *rand.Rand) *nemesisWorkload {
	w := &nemesisWorkload{cluster: tc, history: newHistory()}
	w.nemesis = &nemesis{cluster: tc, rng: splitRand(rng), faultCounts: map[string]int{}}
	for i := range 8 {
		c := &testClient{cluster: tc, history: w.history, name: fmt.Sprintf("client%d", i), rng: splitRand(rng)}
		w.clients = append(w.clients, c)
	}
	return w
}

// splitRand returns a generator for another goroutine, seeded by rng.
func splitRand(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64())) }

// run runs the workload for the given time, and then heals all faults.
func (w *nemesisWorkload) run(length time.Duration) {
	until := time.Now().Add(length)
	var clients sync.WaitGroup
	for _, c := range w.clients {
		clients.Go(func() { c.run(until) })
	}
	w.nemesis.run(until)
	w.nemesis.heal()
	clients.Wait()
}

// check checks the history so far, and reports whether it has enough activity for a run of the given length.
func (w *nemesisWorkload) check(length time.Duration) (enough bool) {
	tc, h, nem := w.cluster, w.history, w.nemesis
	tc.awaitReady()
	// All remaining holders and waiters must now expire (P4, P7).
	tc.eventually(15*time.Second, "all leases end", func() bool {
		l := tc.leader()
		if l == nil {
			return false
		}
		c := l.runningNode().StateCounts()
		return c.Leases == 0 && c.LocksHeld == 0
	})
	v := h.check(tc.t, tc.appliedLog)
	terms := map[uint64]bool{}
	for _, p := range tc.appliedLog.entries {
		terms[p.term] = true
	}
	faults := 0
	for _, n := range nem.faultCounts {
		faults += n
	}
	tc.t.Logf(
		"%d calls (%d failed, %d unknown), %d holds, %d reads, %d handovers, %d expiries, %d terms, %d snapshots loaded, %d entries ignored, %d faults: %v",
		len(h.calls), v.failed, v.unknown, h.grantedHolds, len(h.reads), v.handovers, v.expiries, len(terms), tc.restores,
		v.replay.ignored, faults, nem.faultCounts)
	seconds := int(length.Seconds())
	return len(h.calls) >= 5*seconds && len(h.reads) >= seconds/3 && h.grantedHolds >= seconds/10 &&
		v.handovers >= seconds/4 && v.expiries >= seconds/10 && len(terms) >= 2+seconds/20 && tc.restores >= 1 &&
		faults >= seconds/4
}

// nemesis injects one fault at a time. It never disrupts a quorum for long.
type nemesis struct {
	cluster     *testCluster
	rng         *rand.Rand
	faultCounts map[string]int
}

func (nem *nemesis) run(until time.Time) {
	for time.Now().Before(until) {
		time.Sleep(time.Duration(200+nem.rng.IntN(800)) * time.Millisecond)
		name := nem.injectFault()
		nem.faultCounts[name]++
		time.Sleep(time.Duration(100+nem.rng.IntN(2500)) * time.Millisecond)
		nem.heal()
	}
}

// heal undoes all injected faults.
func (nem *nemesis) heal() {
	nem.cluster.net.HealAll()
	if nem.cluster.brokenLink {
		nem.cluster.net.Partition(nem.cluster.hosts[0].name, nem.cluster.hosts[1].name)
	}
	for _, a := range nem.cluster.hosts {
		a.clock.thaw()
		for _, b := range nem.cluster.hosts {
			nem.cluster.net.Delay(a.name, b.name, 0)
		}
		if a.runningNode() == nil {
			a.start()
		}
	}
}

func (nem *nemesis) randomHost() *testHost {
	return nem.cluster.hosts[nem.rng.IntN(len(nem.cluster.hosts))]
}

// leaderOrRandomHost returns the Raft leader, or a random host if there is none.
func (nem *nemesis) leaderOrRandomHost() *testHost {
	if l := nem.cluster.leader(); l != nil {
		return l
	}
	return nem.randomHost()
}

func (nem *nemesis) injectFault() string {
	tc, leader := nem.cluster, nem.leaderOrRandomHost()
	switch nem.rng.IntN(12) {
	case 0:
		tc.isolate(leader)
		return "leader cut off"
	case 1:
		tc.isolate(nem.randomHost())
		return "node cut off"
	case 2: // the leader can send but not receive
		for _, o := range tc.otherHostNames(leader) {
			tc.net.Cut(o, leader.name)
		}
		return "leader deaf"
	case 3:
		for _, o := range tc.otherHostNames(leader) {
			tc.net.Cut(leader.name, o)
		}
		return "leader dumb"
	case 4:
		a := nem.randomHost()
		for _, b := range tc.otherHostNames(a) {
			d := time.Duration(nem.rng.IntN(120)) * time.Millisecond
			tc.net.Delay(a.name, b, d)
			tc.net.Delay(b, a.name, d/2)
		}
		return "slow links"
	case 5:
		for _, a := range tc.hosts {
			for _, b := range tc.otherHostNames(a) {
				tc.net.ResetConns(a.name, b)
			}
		}
		return "connections reset"
	case 6:
		nem.randomHost().stop()
		return "stopped"
	case 7:
		nem.randomHost().crash()
		return "power lost"
	case 8:
		leader.crash()
		return "leader's power lost"
	case 9:
		leader.kill()
		return "leader killed"
	case 10:
		if n := leader.runningNode(); n.replica.Instance() != nil && n.replica.Instance().InLeaderState() {
			n.replica.Instance().Raft.LeadershipTransfer()
		}
		return "leadership moved"
	default:
		if tc.leader() == nil {
			return "nothing"
		}
		leader.clock.freeze()
		return "leader stalled"
	}
}
