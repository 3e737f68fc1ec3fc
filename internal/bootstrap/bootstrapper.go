package bootstrap

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// ErrClusterNameMismatch is returned by a probe of a node that has a different cluster name. Such a node can never be
// in the same cluster as this one, so the agreement ignores its address.
var ErrClusterNameMismatch = errors.New("has a different cluster name")

// A Prober sends this node's status to the node at an address and returns that node's status.
type Prober interface {
	Probe(ctx context.Context, addr string, mine Status) (Status, error)
}

// A Store persists this node's bootstrap decisions. A change must be durable when its method returns nil. An error
// aborts the bootstrap.
type Store interface {
	// Load returns the stored promise, or nil, and the ID of the joined cluster, or "".
	Load() (*Promise, string, error)
	// SavePromise stores a promise. It is called at most once, and again only after the promise has been removed.
	// members holds the listed nodes and their addresses, which should be passed in Config.KnownAddrs after a restart
	// if possible.
	SavePromise(p Promise, members map[string]NodeInfo) error
	// SaveJoined makes this node a member. It writes the initial Raft configuration if there is none, and then
	// records that the node has joined. After a crash between the two steps, it is called again with the same list.
	SaveJoined(Promise) error
	// Unbind removes the promise and the joined cluster.
	Unbind() error
}

type Config struct {
	ID         string   // node ID
	Name       string   // node name, used in messages
	Address    string   // advertised host:port
	KnownAddrs []string // last known member addresses; used only after a promise
	Expect     int      // 1 to MaxSize
	Voters     int      // at least 1; capped at Expect
	Level      uint32   // highest feature level that this build supports
	JoinOnly   bool     // never promise; wait for an existing cluster

	// Find looks up the host:port addresses of other nodes. Any error means that addresses may be missing. While Run
	// is active, a single goroutine calls Find twice per StabilityWindow. Find must have a timeout and must return
	// promptly when its context is done.
	Find func(context.Context) (addresses []string, faults []error)

	StabilityWindow time.Duration // required time of agreement; 0 means DefaultStabilityWindow
	ProbeTimeout    time.Duration // limits one probe; 0 means DefaultProbeTimeout
	Logger          *slog.Logger  // nil disables logging
}

// A Bootstrapper runs the bootstrap protocol for one node. Only one goroutine may call Run. All other methods are
// safe for concurrent use.
type Bootstrapper struct {
	cfg    Config
	store  Store
	prober Prober

	logged   string    // last wait reason logged; used only by Run
	loggedAt time.Time // used only by Run

	mu         sync.Mutex
	status     Status              // snapshot adds Candidates, Union, Incomplete and Members
	addrs      addressSet          // where to look for peers
	labels     map[string]NodeInfo // latest label by node ID
	agreed     agreement           // from the last round
	waitReason string              // why there is no cluster yet
}

// Result describes the cluster that Run bootstrapped or discovered.
type Result struct {
	ClusterID string
	Members   map[string]NodeInfo // latest label by node ID; may be incomplete

	MustJoin  bool     // the cluster already exists and has yet to admit this node
	Address   string   // address of one discovered node
	Addresses []string // sorted addresses of all discovered nodes
}

// New returns a Bootstrapper that resumes from the decisions in store.
func New(cfg Config, store Store, prober Prober) (*Bootstrapper, error) {
	cfg.StabilityWindow = cmp.Or(cfg.StabilityWindow, DefaultStabilityWindow)
	cfg.ProbeTimeout = cmp.Or(cfg.ProbeTimeout, DefaultProbeTimeout)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Voters = min(cfg.Voters, cfg.Expect)
	promise, cluster, err := store.Load()
	if err != nil {
		return nil, fmt.Errorf("bootstrap cluster: %w", err)
	}
	if promise != nil && !promise.Has(cfg.ID) {
		return nil,
			fmt.Errorf(
				"bootstrap cluster: the promise in the data directory (%s) does not list this node, %s; "+
					"move the data directory away and restart", formatPromise(*promise), cfg.ID)
	}
	b := &Bootstrapper{
		cfg: cfg, store: store, prober: prober,
		loggedAt: time.Now(), // waiting is expected in the first rounds
		addrs:    addressSet{expiry: map[string][numSources]time.Time{}},
		labels:   map[string]NodeInfo{cfg.ID: {Name: cfg.Name, Address: cfg.Address}},
		status: Status{
			Protocol: ProtocolVersion, ID: cfg.ID, Instance: rand.Text(), Name: cfg.Name, Address: cfg.Address,
			Expect: cfg.Expect, Voters: cfg.Voters, Level: cfg.Level, JoinOnly: cfg.JoinOnly, Phase: Fresh,
		},
	}
	b.addrs.addUntil(cfg.Address, sourceContact, neverExpires)
	if promise != nil {
		b.setPromise(*promise)
		for _, addr := range cfg.KnownAddrs { // peers that have already joined do not probe this node
			b.addrs.addUntil(addr, sourceDiscovery, neverExpires)
		}
	}
	if cluster != "" {
		b.setJoined(cluster)
	}
	return b, nil
}

// setPromise publishes a promise that has been persisted. The caller must hold b.mu.
func (b *Bootstrapper) setPromise(p Promise) { b.status.Phase, b.status.Promise = Promised, &p }

func (b *Bootstrapper) setJoined(cluster string) {
	b.status.Phase, b.status.ClusterID = Joined, cluster
}

// HandleProbe records the status of the probing node and then returns this node's status.
func (b *Bootstrapper) HandleProbe(remote Status) Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	if remote.Validate() == nil {
		b.addrs.add(remote.DialedAddr, sourceDialedSelf)
		b.recordStatus(remote, true)
	}
	return b.snapshot()
}

func (b *Bootstrapper) Status() Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.snapshot()
}

// WaitReason explains in one sentence why there is no cluster yet. It returns "" once there is one.
func (b *Bootstrapper) WaitReason() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waitReason
}

// MarkJoined records that this node belongs to a cluster, for example because the cluster that Run discovered has
// admitted it. Subsequent probe responses report the membership. The caller must already have persisted the cluster
// ID, so that Store.Load returns it after a restart.
func (b *Bootstrapper) MarkJoined(cluster string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setJoined(cluster)
	b.waitReason = ""
}

// snapshot returns this node's status. The result shares no mutable memory with b. The caller must hold b.mu.
func (b *Bootstrapper) snapshot() Status {
	s := b.status
	s.Candidates, s.Union, s.Incomplete = b.addrs.candidates(), b.addrs.union(), b.addrs.incompleteReason()
	if s.Phase == Joined && s.Promise != nil {
		s.Members = s.Promise.labels(b.labels)
	}
	return s
}

// recordStatus records the candidates and label from a validated status. inbound reports whether the other node
// initiated the contact. After a promise, the addresses of unlisted nodes are ignored; otherwise their join addresses
// could lead the listed nodes to another cluster. The caller must hold b.mu.
func (b *Bootstrapper) recordStatus(s Status, inbound bool) {
	if _, known := b.labels[s.ID]; known || len(b.labels) < MaxMembers {
		b.labels[s.ID] = NodeInfo{Name: s.Name, Address: s.Address}
	}
	if b.status.Phase == Joining || b.status.Phase == Joined || b.status.Promise != nil && !b.status.Promise.Has(s.ID) {
		return
	}
	if s.ID != b.cfg.ID && (inbound || s.Phase != Joined) {
		b.addrs.add(s.Address, sourceContact)
	}
	if s.Phase == Joined {
		return // skip its candidates, so that a cluster that discovery has dropped expires
	}
	for _, a := range s.Candidates {
		b.addrs.add(a, sourcePeerReport)
	}
}
