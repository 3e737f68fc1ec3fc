package rafttransport

import (
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// alwaysDurable implements the durability methods of a log store whose entries are immediately durable.
type alwaysDurable struct{}

func (alwaysDurable) WriteInProgress() (time.Time, bool) { return time.Time{}, false }
func (alwaysDurable) DurableIndex() uint64               { return math.MaxUint64 }
func (alwaysDurable) AwaitDurable(uint64) error          { return nil }

// slowStore is an in-memory log store whose StoreLogs has a configurable delay.
type slowStore struct {
	*raft.InmemStore
	alwaysDurable
	mu     sync.Mutex
	epoch  uint64
	since  time.Time
	busy   bool
	delay  time.Duration
	onBusy []func()
}

var _ LogWriteStatus = (*slowStore)(nil)

func (s *slowStore) WriteInProgress() (time.Time, bool) {
	_, since, busy := s.StoreLogsInProgress()
	return since, busy
}

func (s *slowStore) StoreLogsInProgress() (uint64, time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch, s.since, s.busy
}

func (s *slowStore) OnStoreLogsStart(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onBusy = append(s.onBusy, f)
}

func (s *slowStore) setDelay(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay = d
}

func (s *slowStore) beginWrite() time.Duration {
	s.mu.Lock()
	s.epoch, s.since, s.busy = s.epoch+1, time.Now(), true
	d, fs := s.delay, s.onBusy
	s.mu.Unlock()
	for _, f := range fs {
		f()
	}
	return d
}

func (s *slowStore) endWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy = false
}

func (s *slowStore) StoreLogs(l []*raft.Log) error {
	time.Sleep(s.beginWrite())
	defer s.endWrite()
	return s.InmemStore.StoreLogs(l)
}

// IsMonotonic makes raft empty the log when a snapshot is installed, as the real store does.
func (s *slowStore) IsMonotonic() bool { return true }

func (s *slowStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// recordingFSM is an FSM that records the applied commands.
type recordingFSM struct {
	mu   sync.Mutex
	data []string
}

func (f *recordingFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data, string(l.Data))
	return nil
}
func (f *recordingFSM) applied() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string(nil), f.data...)
}
func (f *recordingFSM) Snapshot() (raft.FSMSnapshot, error) {
	return nil, fmt.Errorf("no snapshots here")
}
func (f *recordingFSM) Restore(r io.ReadCloser) error { return r.Close() }

// fakeRaftView is a fake RaftView.
type fakeRaftView struct {
	mu          sync.Mutex
	state       raft.RaftState
	term        uint64
	peerRemoved bool
	last        uint64 // index of the log's last entry; all are committed
	lastTerm    uint64
	leader      raft.ServerID
}

func (v *fakeRaftView) State() raft.RaftState { v.mu.Lock(); defer v.mu.Unlock(); return v.state }
func (v *fakeRaftView) CurrentTerm() uint64   { v.mu.Lock(); defer v.mu.Unlock(); return v.term }
func (v *fakeRaftView) IsMember(id raft.ServerID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return !v.peerRemoved
}

func (v *fakeRaftView) LastIndex() uint64       { v.mu.Lock(); defer v.mu.Unlock(); return v.last }
func (v *fakeRaftView) LastEntry() EntryID      { return EntryID{Index: v.LastIndex(), Term: v.lastTerm} }
func (v *fakeRaftView) CommitIndex() uint64     { return v.LastIndex() }
func (v *fakeRaftView) AppliedIndex() uint64    { return v.LastIndex() }
func (v *fakeRaftView) Voters() []raft.ServerID { return []raft.ServerID{"voter"} }
func (v *fakeRaftView) Leader() raft.ServerID   { return v.leader }

// testNode is a Mux and a Transport, optionally with a raft.Raft on top.
type testNode struct {
	host       string
	id         raft.ServerID
	port       *peer.Mux
	trans      *Transport
	store      *slowStore
	stable     *raft.InmemStore
	snaps      *raft.InmemSnapshotStore
	fsm        *recordingFSM
	raft       *raft.Raft
	stale      chan string // reasons passed to OnRaftRestartNeeded
	beforeSend func() error
	configure  func(*Config) // adjusts the configuration of the Transport; may be nil
}

const (
	electionTimeout = 400 * time.Millisecond
	leaseTimeout    = 350 * time.Millisecond
)

// open starts the node's Mux and Transport.
func (nd *testNode) open(t *testing.T, n *simnet.Net) {
	t.Helper()
	nd.port = openMux(t, n, nd.host, nil)
	for _, h := range []string{"n1", "n2", "n3"} {
		nd.port.Registry().SetEndpoint("id-"+h, peer.Endpoint{Address: h + ":5626"})
	}
	cfg := Config{Mux: nd.port, ID: nd.id, Store: nd.store, BeforeSend: nd.beforeSend,
		ConnectTimeout: electionTimeout / 2, IOTimeout: time.Second, OnRaftRestartNeeded: func(why string) { nd.stale <- why }}
	if nd.configure != nil {
		nd.configure(&cfg)
	}
	var err error
	if nd.trans, err = New(cfg); err != nil {
		t.Fatal(err)
	}
}

func (nd *testNode) close() {
	if nd.raft != nil {
		_ = nd.raft.Shutdown().Error()
		nd.raft = nil
	}
	nd.trans.Close()
	nd.port.Close()
}

func newTestNode(host string) *testNode {
	return &testNode{host: host, id: raft.ServerID("id-" + host), store: &slowStore{InmemStore: raft.NewInmemStore()},
		stable: raft.NewInmemStore(), snaps: raft.NewInmemSnapshotStore(), fsm: &recordingFSM{}, stale: make(chan string, 10)}
}

// newNodePair returns two nodes without Raft.
func newNodePair(t *testing.T, n *simnet.Net) (*testNode, *testNode) {
	t.Helper()
	a, b := newTestNode("n1"), newTestNode("n2")
	a.open(t, n)
	b.open(t, n)
	a.trans.BindRaft(&fakeRaftView{peerRemoved: true})
	b.trans.BindRaft(&fakeRaftView{peerRemoved: true})
	t.Cleanup(a.close)
	t.Cleanup(b.close)
	return a, b
}

func (nd *testNode) startRaft(t *testing.T) {
	t.Helper()
	c := raft.DefaultConfig()
	c.LocalID = nd.id
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = electionTimeout, electionTimeout, leaseTimeout
	c.CommitTimeout = 25 * time.Millisecond
	c.Logger = hclog.NewNullLogger()
	var err error
	nd.raft, err = raft.NewRaft(c, nd.fsm, nd.store, nd.stable, nd.snaps, nd.trans)
	if err != nil {
		t.Fatal(err)
	}
	nd.trans.BindRaft(RaftViewAdapter{nd.raft})
}

// testCluster is a cluster of three real Raft members.
type testCluster struct {
	t     *testing.T
	net   *simnet.Net
	nodes []*testNode
}

func startCluster(t *testing.T, n *simnet.Net) *testCluster {
	t.Helper()
	g := &testCluster{t: t, net: n}
	var servers []raft.Server
	for _, h := range []string{"n1", "n2", "n3"} {
		nd := newTestNode(h)
		g.nodes = append(g.nodes, nd)
		servers = append(servers, raft.Server{ID: nd.id, Address: raft.ServerAddress(nd.id)})
	}
	for _, nd := range g.nodes {
		nd.open(t, n)
		nd.startRaft(t)
	}
	if err := g.nodes[0].raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		t.Fatal(err)
	}
	return g
}

func (c *testCluster) close() {
	for _, nd := range c.nodes {
		nd.close()
	}
}

// waitForLeader waits for a leader among the nodes that are not excluded.
func (c *testCluster) waitForLeader(limit time.Duration, not ...*testNode) *testNode {
	c.t.Helper()
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
	next:
		for _, nd := range c.nodes {
			for _, x := range not {
				if nd == x {
					continue next
				}
			}
			if nd.raft != nil && nd.raft.State() == raft.Leader {
				return nd
			}
		}
	}
	c.t.Fatalf("no leader within %v", limit)
	return nil
}

func (c *testCluster) others(nd *testNode) (out []*testNode) {
	for _, o := range c.nodes {
		if o != nd {
			out = append(out, o)
		}
	}
	return out
}

// waitForApplied waits until a node has applied s.
func (c *testCluster) waitForApplied(nd *testNode, s string, limit time.Duration) time.Duration {
	c.t.Helper()
	start := time.Now()
	for time.Since(start) <= limit {
		for _, a := range nd.fsm.applied() {
			if a == s {
				return time.Since(start)
			}
		}
		time.Sleep(time.Millisecond)
	}
	c.t.Fatalf("%s has not applied %q within %v", nd.host, s, limit)
	return 0
}

func (c *testCluster) apply(nd *testNode, s string) {
	c.t.Helper()
	if err := nd.raft.Apply([]byte(s), time.Second).Error(); err != nil {
		c.t.Fatal(err)
	}
}

// runSimulated runs f with fake time and its own simulated network.
func runSimulated(t *testing.T, f func(*testing.T, *simnet.Net)) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New()
		t.Cleanup(n.Close)
		f(t, n)
	})
}

// openMux returns a Mux on host:5626 with the node ID "id-<host>".
func openMux(t *testing.T, n *simnet.Net, host string, change func(*peer.Config, *peer.Identity)) *peer.Mux {
	t.Helper()
	id := peer.Identity{ClusterID: "c1", NodeID: "id-" + host, Name: host, Address: host + ":5626"}
	cfg := peer.Config{Network: n.Host(host), ListenAddr: ":5626"}
	if change != nil {
		change(&cfg, &id)
	}
	cfg.Identity = func() peer.Identity { return id }
	p, err := peer.Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

// listenRaw returns a plain listener on host:5626.
func listenRaw(t *testing.T, n *simnet.Net, host string) net.Listener {
	t.Helper()
	l, err := n.Host(host).Listen(":5626")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}
