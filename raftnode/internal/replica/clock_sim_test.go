package replica

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// simNode is a node in a simulated cluster that models only terms, logs and cluster time.
type simNode struct {
	clock      manualClock
	term       uint64
	log        []simEntry
	leaderTime lastLeaderTime

	leads       bool
	start       int   // log length including the first entry of the term
	match       []int // entries that each node has acknowledged in the term
	leaderClock *leaderClock
	serving     uint64 // the term that leaderClock belongs to
}

type simEntry struct {
	term, stampedIn uint64
	now             lease.ClusterTime
	at              time.Duration // real time of the stamp
}

// simRequest is either an AppendEntries request carrying the whole log, or a heartbeat.
type simRequest struct {
	from, to int
	term     uint64
	now      lease.ClusterTime
	log      []simEntry
}

// simCluster is a simulated cluster in which requests are delayed or lost, nodes restart, and former leaders do not
// know that they have been deposed.
type simCluster struct {
	rng     *rand.Rand
	real    time.Duration
	nodes   [3]simNode
	delayed []simRequest

	committed int               // number of committed entries
	clock     lease.ClusterTime // cluster time of the state after those entries
	offsets   []clockOffset     // one for each committed entry with a valid stamp
}

// clockOffset is the difference between cluster time and real time at a committed entry.
type clockOffset struct {
	term   uint64
	offset time.Duration
}

// elect makes node i request votes from a random subset of the others.
func (g *simCluster) elect(i int) {
	n, votes := &g.nodes[i], 1
	n.term++
	n.leads = false
	end := func(l []simEntry) (uint64, int) {
		if len(l) == 0 {
			return 0, 0
		}
		return l[len(l)-1].term, len(l)
	}
	term, index := end(n.log)
	for k := range g.nodes {
		o := &g.nodes[k]
		if k == i || o.term >= n.term || g.rng.IntN(3) == 0 {
			continue
		}
		o.term, o.leads = n.term, false
		if t, last := end(o.log); t < term || t == term && last <= index {
			votes++
		}
	}
	if 2*votes > len(g.nodes) {
		n.log = append(slices.Clip(n.log), simEntry{term: n.term})
		n.leads, n.start, n.match = true, len(n.log), make([]int, len(g.nodes))
	}
}

// send sends a request from node i if it is a leader. The request may be delayed or lost.
func (g *simCluster) send(i int) {
	n := &g.nodes[i]
	if !n.leads {
		return
	}
	now, _ := n.leaderTime.claimTerm(n.term)
	r := simRequest{from: i, to: (i + 1 + g.rng.IntN(len(g.nodes)-1)) % len(g.nodes), term: n.term, now: now}
	if g.rng.IntN(3) > 0 {
		r.log = slices.Clip(n.log)
	}
	if g.rng.IntN(4) == 0 {
		g.delayed = append(g.delayed, r)
		return
	}
	g.receive(r)
}

// deliver delivers a random delayed request.
func (g *simCluster) deliver() {
	if len(g.delayed) > 0 {
		k := g.rng.IntN(len(g.delayed))
		r := g.delayed[k]
		g.delayed = slices.Delete(g.delayed, k, k+1)
		g.receive(r)
	}
}

// receive handles a request as the transport and raft would.
func (g *simCluster) receive(r simRequest) {
	n, from := &g.nodes[r.to], &g.nodes[r.from]
	n.leaderTime.record(r.term, r.now)
	if g.rng.IntN(8) == 0 { // raft is busy
		g.delayed = append(g.delayed, r)
		return
	}
	if r.term < n.term {
		return
	}
	n.term, n.leads = r.term, false
	if r.log == nil {
		return
	}
	if len(n.log) < len(r.log) || !slices.Equal(n.log[:len(r.log)], r.log) {
		n.log = r.log
	}
	if from.leads && from.term == r.term {
		from.match[r.to] = max(from.match[r.to], len(r.log))
		if n := from.quorumIndex(); n >= from.start {
			g.commit(from.log[:n])
		}
	}
}

// quorumIndex returns how many of a leader's entries are stored on a quorum.
func (n *simNode) quorumIndex() int {
	return slices.Sorted(slices.Values(n.match))[len(n.match)/2+1]
}

// commit records the clock offset at each newly committed entry.
func (g *simCluster) commit(log []simEntry) {
	for ; g.committed < len(log); g.committed++ {
		if e := log[g.committed]; e.stampedIn == e.term {
			g.clock = max(g.clock, e.now)
			g.offsets = append(g.offsets, clockOffset{e.term, time.Duration(g.clock) - e.at})
		}
	}
}

// check returns an error if cluster time has advanced faster than real time, or would do so if a node continued from
// the last leader time that it received.
func (g *simCluster) check() error {
	for i := 1; i < len(g.offsets); i++ {
		if fast := g.offsets[i].offset - g.offsets[i-1].offset; fast > 0 {
			return fmt.Errorf("in term %d, cluster time advanced %v too much", g.offsets[i].term, fast)
		}
	}
	for i := range g.nodes {
		h := &g.nodes[i].leaderTime
		for _, a := range g.offsets {
			if fast := time.Duration(h.clusterTime) - g.real - a.offset; fast > 0 && a.term <= h.term {
				return fmt.Errorf("in term %d, node %d received a time that is %v ahead for term %d", h.term, i, fast, a.term)
			}
		}
	}
	return nil
}

// prepare models LeaderTerm.prepare.
func (g *simCluster) prepare(i int) {
	n := &g.nodes[i]
	if !n.leads || n.serving == n.term || n.quorumIndex() < n.start {
		return
	}
	leaderTime, leads := n.leaderTime.claimTerm(n.term)
	if !leads {
		return
	}
	now := lease.ClusterTime(0)
	for _, e := range n.log {
		if e.stampedIn == e.term {
			now = max(now, e.now)
		}
	}
	n.leaderClock, n.serving = newLeaderClock(&n.clock, max(now, leaderTime)), n.term
}

// readClock models LeaderTerm.now. It sometimes appends an entry, even if the node has moved on to a later term.
func (g *simCluster) readClock(i int) {
	n := &g.nodes[i]
	if !n.leads || n.leaderClock == nil {
		return
	}
	now := n.leaderClock.advance()
	n.leaderTime.record(n.serving, now)
	if g.rng.IntN(4) > 0 {
		return
	}
	n.log = append(slices.Clip(n.log), simEntry{n.term, n.serving, now, g.real})
}

// restart restarts a node, which keeps only its term and its log.
func (g *simCluster) restart(i int) {
	n := &g.nodes[i]
	*n = simNode{clock: n.clock, term: n.term, log: n.log, leaderTime: lastLeaderTime{term: n.term}}
}

// advanceTime advances all clocks by the same random amount.
func (g *simCluster) advanceTime() {
	d := time.Duration(g.rng.IntN(400)) * time.Millisecond
	g.real += d
	for k := range g.nodes {
		g.nodes[k].clock.at += d
	}
}

// run executes a random history of the given length and returns the first error from check.
func (g *simCluster) run(length int) error {
	for range length {
		i := g.rng.IntN(len(g.nodes))
		switch what := g.rng.IntN(32); {
		case what < 1:
			g.restart(i)
			g.elect(i)
		case what < 2:
			g.elect(i)
		case what < 6:
			g.advanceTime()
		case what < 8:
			g.deliver()
		case !g.nodes[i].leads:
		case what < 20:
			g.send(i)
		case what < 24:
			g.prepare(i)
		default:
			g.readClock(i)
		}
		if err := g.check(); err != nil {
			return err
		}
	}
	return nil
}

// If cluster time ran fast, leases would expire early.
func TestClusterTime_AnyHistory_NeverRunsFast(t *testing.T) {
	committed := 0
	for _, seed := range testenv.Seeds(t, 20_000) {
		g := &simCluster{rng: rand.New(rand.NewPCG(seed, 0))}
		if err := g.run(200); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		committed += g.committed
	}
	if committed < 50_000 { // the mean is 110,000, and the standard deviation 330
		t.Errorf("only %d entries were committed", committed)
	}
}
