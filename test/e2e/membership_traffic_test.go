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

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// The membership tests run four kinds of clients: the workers of the randomized run, holders that keep one lock
// throughout (by stream or by renewal), clients whose locks must still be held at the end, and probers that measure
// availability. Afterward, every acknowledged grant is checked against the cluster and its log.

const (
	trafficWorkers           = 8
	trafficDurabilityClients = 2
	trafficProbers           = 3
	quickRequestTimeout      = time.Second            // for one availability probe
	probeInterval            = 100 * time.Millisecond // per prober
	steadyRenewInterval      = 700 * time.Millisecond
)

// nodePool is the set of nodes to which clients send requests. It is safe for concurrent use.
type nodePool struct {
	mu    sync.Mutex
	nodes []*testcluster.Node
}

// set replaces the nodes in the pool.
func (p *nodePool) set(nodes ...*testcluster.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes = slices.Clone(nodes)
}

func (p *nodePool) pick(rng *mathrand.Rand) *testcluster.Node {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.nodes[rng.IntN(len(p.nodes))]
}

// traffic is the client workload that runs while a test changes the cluster's membership.
type traffic struct {
	collectedEntries map[uint64]*raft.Log // see replayClusterLog

	t                 *testing.T
	h                 *clientHistory
	pool              nodePool
	startedAt         time.Time
	ctx               context.Context
	cancelClients     context.CancelFunc
	clients           sync.WaitGroup
	holdersCtx        context.Context // for the steady holders, which outlast the other clients
	cancelHolders     context.CancelFunc
	holders           sync.WaitGroup
	steadyHolders     []*steadyHolder
	durabilityClients []*durabilityClient
	clientCount       uint64 // clients created so far
	seed              uint64

	mu     sync.Mutex
	served []time.Time // when a prober was granted a lock
}

// startTraffic starts the workload, initially against the given nodes.
func startTraffic(t *testing.T, nodes ...*testcluster.Node) *traffic {
	t.Helper()
	tr := &traffic{t: t, h: newHistory(), startedAt: time.Now(), seed: testenv.Seed(t)}
	tr.ctx, tr.cancelClients = context.WithCancel(t.Context())
	tr.holdersCtx, tr.cancelHolders = context.WithCancel(t.Context())
	t.Cleanup(func() {
		tr.stopClients()
		tr.stopHolders()
	})
	tr.pool.set(nodes...)
	for range trafficWorkers {
		w := tr.newWorker()
		tr.clients.Go(func() { w.run(tr.ctx) })
	}
	for range trafficDurabilityClients {
		k := &durabilityClient{worker: tr.newWorker()}
		tr.durabilityClients = append(tr.durabilityClients, k)
		tr.clients.Go(func() { k.run(tr.ctx) })
	}
	for range trafficProbers {
		w := tr.newWorker()
		tr.clients.Go(func() { tr.probe(w) })
	}
	return tr
}

func (tr *traffic) stopClients() {
	tr.cancelClients()
	tr.clients.Wait()
}

func (tr *traffic) addViolation(format string, args ...any) {
	tr.h.mu.Lock()
	defer tr.h.mu.Unlock()
	tr.h.addViolation(format, args...)
}

func (tr *traffic) stopHolders() {
	tr.cancelHolders()
	tr.holders.Wait()
}

// newWorker returns a worker with the next client ID.
func (tr *traffic) newWorker() *worker {
	tr.clientCount++
	return &worker{id: int(tr.clientCount), rng: mathrand.New(mathrand.NewPCG(tr.seed, tr.clientCount)),
		pool: &tr.pool, h: tr.h}
}

// addStreamHolder starts a client that holds a lock with a stream to n, and returns once the lock is granted.
func (tr *traffic) addStreamHolder(n *testcluster.Node) *steadyHolder {
	return tr.addHolder(n, (*steadyHolder).holdByStream)
}

// addRenewingHolder starts a client that holds a lock by renewing it through any sidecar.
func (tr *traffic) addRenewingHolder() { tr.addHolder(nil, (*steadyHolder).holdByRenewal) }

func (tr *traffic) addHolder(n *testcluster.Node, run func(*steadyHolder, context.Context)) *steadyHolder {
	tr.t.Helper()
	s := &steadyHolder{worker: tr.newWorker(), node: n, held: make(chan struct{})}
	s.path, s.lease = fmt.Sprint("/v1/locks/steady-", s.id), testLeaseID(s.id)
	tr.steadyHolders = append(tr.steadyHolders, s)
	tr.holders.Go(func() { run(s, tr.holdersCtx) })
	select {
	case <-s.held:
	case <-time.After(testenv.Timeout):
		tr.t.Fatalf("%s is not held", s.path)
	}
	return s
}

// probe repeatedly acquires a new lock and records the time of each success.
func (tr *traffic) probe(w *worker) {
	for i := 0; tr.ctx.Err() == nil; i++ {
		a := w.send(quickRequestTimeout, "POST", fmt.Sprintf("/v1/locks/probe-%d-%d", w.id, i), "ttl", "1s")
		if a.Status == 201 {
			tr.mu.Lock()
			tr.served = append(tr.served, a.ReceivedAt)
			tr.mu.Unlock()
		}
		sleep(tr.ctx, probeInterval)
	}
}

// longestOutage returns the longest period without a successful probe since the given time, and the end of that
// period.
func (tr *traffic) longestOutage(since time.Time) (worst time.Duration, at time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	slices.SortFunc(tr.served, time.Time.Compare)
	last := since
	for _, at2 := range append(slices.Clone(tr.served), time.Now()) {
		if at2.Before(since) {
			continue
		}
		if gap := at2.Sub(last); gap > worst {
			worst, at = gap, at2
		}
		last = at2
	}
	return worst, at
}

// awaitService waits until a prober is granted another lock.
func (tr *traffic) awaitService(t *testing.T) {
	t.Helper()
	from := time.Now().Add(quickRequestTimeout / 100)
	testcluster.Eventually(t, testenv.Timeout, "a lock to be granted", func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		for _, at := range tr.served {
			if at.After(from) {
				return nil
			}
		}
		return fmt.Errorf("none of %d since", len(tr.served))
	})
}

// finish stops the clients and checks what they observed, then stops the cluster and checks its log. what describes
// the membership change for the summary line.
func (tr *traffic) finish(g *testcluster.Cluster, what string) {
	t := tr.t
	t.Helper()
	worst, at := tr.longestOutage(tr.startedAt)
	took := time.Since(tr.startedAt)
	tr.awaitActivity(took - worst)
	tr.stopClients()
	kept := tr.checkDurableLocks(g)
	tr.stopHolders()
	tr.h.check()
	moved := 0
	for _, s := range tr.steadyHolders {
		moved += s.reconnects
		for _, f := range s.violations {
			tr.addViolation("%s", f)
		}
		tr.checkSteady(g, s)
	}
	r := replayClusterLog(t, g, tr.collectedEntries)
	tr.checkAgainstLog(r)
	handovers, _ := tr.h.handovers()
	h := tr.h
	t.Logf(
		"%s: %d ops (%d ok/%d failed/%d unknown) in %s, %d grants, %d handovers, %d locks held all the time, moved %d times; %d kept locks; "+
			"%s; %d violations; worst unavailability %s, until %s", what,
		h.ok+h.failed+h.unknown, h.ok, h.failed, h.unknown, took.Round(100*time.Millisecond), len(h.grants), handovers,
		len(tr.steadyHolders), moved, kept,
		r, len(h.violations), worst.Round(time.Millisecond), at.Sub(tr.startedAt).Round(100*time.Millisecond))
	for _, v := range h.violations[:min(20, len(h.violations))] {
		t.Error(v)
	}
	if len(r.granted) < len(h.grants)/4 {
		t.Errorf("the replayed log has only %d grants, but the clients saw %d", len(r.granted), len(h.grants))
	}
}

// awaitActivity waits until the clients have done enough for a run in which the cluster was available for the given
// time. Short runs have a lower threshold because they share the machine with other tests.
func (tr *traffic) awaitActivity(available time.Duration) {
	tr.t.Helper()
	seconds := int(available.Seconds())
	if !*long && *chaosDuration < time.Minute {
		seconds /= 2
	}
	testcluster.Eventually(tr.t, activityTimeout, "enough activity", func() error {
		tr.h.mu.Lock()
		defer tr.h.mu.Unlock()
		handovers, _ := tr.h.handovers()
		kept := 0
		for _, k := range tr.durabilityClients {
			kept += len(k.locks)
		}
		return activity{
			"grants":     {len(tr.h.grants), 3 * seconds},
			"handovers":  {handovers, seconds / 2},
			"kept locks": {kept, seconds / 2},
		}.check()
	})
}
