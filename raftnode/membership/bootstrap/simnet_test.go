package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// simNetwork simulates a set of nodes, their disks and the network between them, in fake time.
type simNetwork struct {
	ctx        context.Context
	rng        *rand.Rand
	delay      time.Duration // maximum delay of a message
	writeDelay time.Duration // maximum delay of a disk write

	mu    sync.Mutex
	nodes []*simNode
	alias map[string]*simNode
	cut   map[[2]int]bool
	wg    sync.WaitGroup
}

// simNode is a simulated host. Its disk survives restarts of its process.
type simNode struct {
	w    *simNetwork
	i    int
	addr string
	cfg  Config

	extraWriteDelay time.Duration // added to each of its writes

	mu           sync.Mutex
	promises     []Promise // every promise written, except retracted ones
	cluster      string
	bootstrapper *Bootstrapper // nil while the process is down
	incarnation  int
	stop         context.CancelFunc
	result       *Result
	err          error
}

// newSimNetwork returns a network whose delays are drawn from seed. A scripted test passes a constant.
func newSimNetwork(seed uint64) *simNetwork {
	w := &simNetwork{ctx: context.Background(), rng: rand.New(rand.NewPCG(seed, 1)), alias: map[string]*simNode{},
		cut: map[[2]int]bool{}}
	return w
}

// staticFind returns a Config.DiscoverAddresses function that always returns addrs.
func staticFind(addrs ...string) func(context.Context) ([]string, []error) {
	return func(context.Context) ([]string, []error) { return addrs, nil }
}

func addrOf(i int) string { return fmt.Sprintf("10.0.0.%d:5626", i) }

func (sn *simNetwork) add(id string, size, voters int, join ...string) *simNode {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	i := len(sn.nodes)
	n := &simNode{w: sn, i: i, addr: addrOf(i), cfg: Config{ID: id, Name: "node-" + id, Address: addrOf(i),
		DiscoverAddresses: staticFind(join...), ExpectedNodes: size, Voters: voters}}
	sn.nodes = append(sn.nodes, n)
	return n
}

// randDuration returns a random duration below *max. It takes a pointer because reduceDelays may change the value
// concurrently.
func (sn *simNetwork) randDuration(max *time.Duration) time.Duration {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	if *max <= 0 {
		return 0
	}
	return time.Duration(sn.rng.Int64N(int64(*max)))
}

// reduceDelays makes messages fast enough for every probe to succeed and removes the disk delay.
func (sn *simNetwork) reduceDelays() {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	sn.delay, sn.writeDelay = min(sn.delay, 300*time.Millisecond), 0
}

// start starts a process on the node's disk.
func (n *simNode) start(t *testing.T) {
	n.mu.Lock()
	n.incarnation++
	incarnation := n.incarnation
	n.mu.Unlock()
	f, err := New(n.cfg, simStore{n, incarnation}, simProber{n, incarnation})
	if err != nil {
		t.Error(err)
		return
	}
	ctx, cancel := context.WithCancel(n.w.ctx)
	n.mu.Lock()
	n.bootstrapper, n.stop = f, cancel
	n.mu.Unlock()
	n.w.wg.Go(func() {
		r, err := f.Run(ctx)
		n.recordResult(incarnation, r, err, ctx.Err() != nil)
		if err == nil {
			n.probeForNewNodes(ctx, f, incarnation)
		}
	})
}

// recordResult records the result of Run, unless the process has crashed since.
func (n *simNode) recordResult(incarnation int, r Result, err error, canceled bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.incarnation != incarnation:
	case err == nil:
		n.result = &r
	case !canceled:
		n.err = err
	}
}

// probeForNewNodes probes the addresses that discovery returns, twice per stability window, as raftnode does once a
// node has a cluster.
func (n *simNode) probeForNewNodes(ctx context.Context, f *Bootstrapper, incarnation int) {
	for {
		sleep(ctx, DefaultStabilityWindow/2)
		if ctx.Err() != nil {
			return
		}
		addrs, _ := n.cfg.DiscoverAddresses(ctx)
		for _, addr := range addrs {
			n.w.wg.Go(func() { f.probe(ctx, addr, f.Status()) })
		}
	}
}

// crash kills the process, whatever it is doing.
func (n *simNode) crash() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.incarnation++
	n.bootstrapper, n.result = nil, nil
	if n.stop != nil {
		n.stop()
	}
}

// wipe crashes the node and erases its disk.
func (n *simNode) wipe() {
	n.crash()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.promises, n.cluster = nil, ""
}

func (n *simNode) alive(incarnation int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.incarnation == incarnation && n.bootstrapper != nil
}

func (n *simNode) running() *Bootstrapper {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.bootstrapper
}

// storedPromises returns the promises on the node's disk.
func (n *simNode) storedPromises() []Promise {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.promises)
}

func (n *simNode) bootstrapped() (Result, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.result == nil || n.result.MustJoin {
		return Result{}, false
	}
	return *n.result, true
}

// discoveredCluster returns the existing cluster that the node has discovered and must join, or nil.
func (n *simNode) discoveredCluster() *Result {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.result == nil || !n.result.MustJoin {
		return nil
	}
	return n.result
}

func (n *simNode) failure() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

func (n *simNode) waitReason() string {
	f := n.running()
	if f == nil {
		return "down"
	}
	return f.WaitReason()
}

var errDead = errors.New("the process died")

// simStore is a simulated disk. If the process crashes during a write, the write may or may not take effect.
type simStore struct {
	n           *simNode
	incarnation int
}

var _ Store = simStore{}

func (s simStore) Load() (*Promise, string, error) {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()
	if len(s.n.promises) == 0 {
		return nil, "", nil
	}
	p := s.n.promises[len(s.n.promises)-1]
	return &p, s.n.cluster, nil
}

func (s simStore) write(f func()) error {
	time.Sleep(s.n.extraWriteDelay + s.n.w.randDuration(&s.n.w.writeDelay))
	if !s.n.alive(s.incarnation) {
		return errDead
	}
	s.n.mu.Lock()
	f()
	s.n.mu.Unlock()
	time.Sleep(s.n.w.randDuration(&s.n.w.writeDelay))
	if !s.n.alive(s.incarnation) {
		return errDead
	}
	return nil
}

func (s simStore) SavePromise(p Promise, members map[string]peer.Endpoint) error {
	return s.write(func() {
		s.n.promises = append(s.n.promises, p)
		for _, l := range members {
			s.n.cfg.LastKnownMemberAddrs = append(s.n.cfg.LastKnownMemberAddrs, l.Address)
		}
	})
}

func (s simStore) SaveJoined(p Promise) error {
	return s.write(func() { s.n.cluster = p.ClusterID() })
}

func (s simStore) ClearMembership() error {
	return s.write(func() { s.n.promises, s.n.cluster = nil, "" })
}

// simProber is one process's view of the network.
type simProber struct {
	n           *simNode
	incarnation int
}

var _ Prober = simProber{}

var errNet = errors.New("connection refused")

func (p simProber) Probe(ctx context.Context, addr string, mine Status) (Status, error) {
	to := p.target(addr)
	if err := p.deliver(ctx, p.n, to); err != nil {
		return Status{}, err
	}
	f := to.running()
	if f == nil {
		return Status{}, errNet
	}
	s := f.HandleProbe(mine)
	return s, p.deliver(ctx, to, p.n)
}

func (p simProber) target(addr string) *simNode {
	p.n.w.mu.Lock()
	defer p.n.w.mu.Unlock()
	for _, n := range p.n.w.nodes {
		if n.addr == addr {
			return n
		}
	}
	return p.n.w.alias[addr]
}

func (p simProber) deliver(ctx context.Context, from, to *simNode) error {
	w := p.n.w
	if to == nil {
		return errNet
	}
	if d := w.randDuration(&w.delay); d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut[[2]int{from.i, to.i}] {
		return errNet
	}
	return nil
}

func (sn *simNetwork) setCut(from, to int, cut bool) {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	sn.cut[[2]int{from, to}] = cut
}

// stopAll stops all processes and waits for them to exit.
func (sn *simNetwork) stopAll() {
	for _, n := range sn.nodes {
		n.crash()
	}
	sn.wg.Wait()
}

// awaitBootstrapped waits up to d for count nodes to complete the bootstrap and reports whether they did.
func (sn *simNetwork) awaitBootstrapped(count int, d time.Duration) bool {
	return eventually(d, func() bool {
		formed := 0
		for _, n := range sn.nodes {
			if _, ok := n.bootstrapped(); ok {
				formed++
			}
		}
		return formed >= count
	})
}

// eventually polls cond for up to d and reports whether it became true.
func eventually(d time.Duration, cond func() bool) bool {
	for until := time.Now().Add(d); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		if cond() {
			return true
		}
	}
	return false
}

// checkSingleCluster returns an error if the nodes have more than one cluster or have broken a promise.
func (sn *simNetwork) checkSingleCluster() error {
	ids := map[string]int{}
	for _, n := range sn.nodes {
		n.mu.Lock()
		if len(n.promises) > 1 {
			defer n.mu.Unlock()
			return fmt.Errorf("%s promised %d times: %v", n.cfg.ID, len(n.promises), n.promises)
		}
		if n.cluster != "" {
			ids[n.cluster]++
			if !n.promises[0].HasNode(n.cfg.ID) {
				defer n.mu.Unlock()
				return fmt.Errorf("%s joined %v without being on it", n.cfg.ID, n.promises[0])
			}
		}
		r := n.result
		n.mu.Unlock()
		if r == nil {
			continue
		}
		ids[r.ClusterID] += 0 // the ID is derived from the list and its voters
	}
	if len(ids) > 1 {
		return fmt.Errorf("got %d clusters, want at most 1: %v", len(ids), ids)
	}
	return nil
}
