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

// ErrOtherName is the error of a probe if the node at the address belongs to a cluster of another
// name. It cannot be in a group with this node. So the agreement ignores the address.
var ErrOtherName = errors.New("belongs to another cluster name")

// Prober asks the node at an address for its status, and sends the status of this node.
type Prober interface {
	Probe(ctx context.Context, addr string, mine Status) (Status, error)
}

// Keeper stores this node's decisions. When a method returns nil, its change is durable. An error
// ends the forming.
type Keeper interface {
	// Load returns the stored promise (nil: none) and the joined cluster (empty: none).
	Load() (*Promise, string, error)
	// SavePromise stores a promise. It is called once, and once more after each Unbind. members are the
	// nodes on the list with their addresses. Return these addresses in Config.Known after a
	// restart, if possible.
	SavePromise(p Promise, members map[string]Label) error
	// SaveJoined makes this node a member. It writes Raft's first configuration, if there is none
	// yet, and then that the node has joined. After a crash between the two, it is called again
	// with the same list.
	SaveJoined(Promise) error
	// Unbind removes the promise and the joined cluster.
	Unbind() error
}

type Config struct {
	ID          string   // node ID
	Name        string   // for messages
	Address     string   // advertised, host:port
	Known       []string // last known addresses of members; used only after a promise
	ClusterSize int      // 1 to MaxSize
	Voters      int      // at least 1; more than ClusterSize means all nodes
	Level       uint32   // the highest feature level that this build knows
	Existing    bool     // never promise, and wait for an existing group

	// Find looks up the addresses (host:port) of other nodes. A fault means that addresses may be
	// missing. One goroutine calls Find twice in each StableFor while Form runs. Find must have a
	// time limit, and return soon after its context ends.
	Find func(context.Context) (addresses []string, faults []error)

	StableFor    time.Duration // how long nothing may change before a promise; 0: DefaultStableFor
	ProbeTimeout time.Duration // limits one probe; 0: DefaultProbeTimeout
	Logger       *slog.Logger  // nil: nothing is logged
}

// Founder runs the agreement for one node. Only one goroutine may call Form. All other methods are
// safe for concurrent use.
type Founder struct {
	cfg    Config
	keeper Keeper
	prober Prober

	logged   string    // used only by Form's goroutine
	loggedAt time.Time // likewise

	mu      sync.Mutex
	status  Status           // without Candidates, Union, Incomplete and Members, which snapshot adds
	known   addresses        // where to look for others
	labels  map[string]Label // by node ID, as last heard
	agreed  agreement        // of the last round
	waiting string           // why there is no group yet
}

// Group is a formed group.
type Group struct {
	ClusterID string
	Members   map[string]Label // by node ID, as last heard; may lack some

	Met       bool     // this node is no member yet: the group must take it in
	Address   string   // of one of the nodes that this node met
	Addresses []string // of all of them, in order
}

// New returns a Founder that continues from the decisions in keeper.
func New(cfg Config, keeper Keeper, prober Prober) (*Founder, error) {
	cfg.StableFor = cmp.Or(cfg.StableFor, DefaultStableFor)
	cfg.ProbeTimeout = cmp.Or(cfg.ProbeTimeout, DefaultProbeTimeout)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Voters = min(cfg.Voters, cfg.ClusterSize)
	promise, cluster, err := keeper.Load()
	if err != nil {
		return nil, fmt.Errorf("forming a group: %w", err)
	}
	if promise != nil && !promise.Has(cfg.ID) {
		return nil,
			fmt.Errorf(
				"forming a group: the promise in the data directory (%s) is without this node, %s; move the data directory away and start again", list(*promise), cfg.ID)
	}
	f := &Founder{
		cfg: cfg, keeper: keeper, prober: prober,
		loggedAt: time.Now(), // what the first rounds lack is no news
		known:    addresses{expiry: map[string][sources]time.Time{}},
		labels:   map[string]Label{cfg.ID: {Name: cfg.Name, Address: cfg.Address}},
		status: Status{
			Protocol: Protocol, ID: cfg.ID, Instance: rand.Text(), Name: cfg.Name, Address: cfg.Address,
			ClusterSize: cfg.ClusterSize, Voters: cfg.Voters, Level: cfg.Level, Existing: cfg.Existing, Phase: Fresh,
		},
	}
	f.known.keep(cfg.Address, heard, never)
	if promise != nil {
		f.setPromise(*promise)
		for _, addr := range cfg.Known { // the other nodes may have joined, and then do not probe this one
			f.known.keep(addr, found, never)
		}
	}
	if cluster != "" {
		f.setJoined(cluster)
	}
	return f, nil
}

// setPromise publishes a promise that has been stored. mu is held.
func (f *Founder) setPromise(p Promise) { f.status.Phase, f.status.Promise = Promised, &p }

func (f *Founder) setJoined(cluster string) { f.status.Phase, f.status.ClusterID = Joined, cluster }

// Answer returns this node's answer to a probe, after it has recorded the status of the prober.
func (f *Founder) Answer(theirs Status) Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	if theirs.Check() == nil {
		f.known.add(theirs.Asked, reached)
		f.learn(theirs, true)
	}
	return f.snapshot()
}

func (f *Founder) Status() Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.snapshot()
}

// Waiting returns one sentence that says why the group is not formed yet; empty once it is.
func (f *Founder) Waiting() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.waiting
}

// Adopted records that this node belongs to a cluster, for example because the group that Form met
// has taken it in. The node then reports this in its answers to probes. The caller has stored the
// cluster, so that Keeper.Load returns it after a restart.
func (f *Founder) Adopted(cluster string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setJoined(cluster)
	f.waiting = ""
}

// snapshot returns the status of this node. The result shares no memory that changes. mu is held.
func (f *Founder) snapshot() Status {
	s := f.status
	s.Candidates, s.Union, s.Incomplete = f.known.candidates(), f.known.union(), f.known.incomplete()
	if s.Phase == Joined && s.Promise != nil {
		s.Members = s.Promise.labels(f.labels)
	}
	return s
}

// learn records the candidates and the label of a node whose status was checked. spoke reports that
// the node contacted this one. After a promise, learn ignores the addresses of nodes that are not
// on its list. Otherwise the join addresses of another node could lead founders to another group.
// mu is held.
func (f *Founder) learn(s Status, spoke bool) {
	if _, known := f.labels[s.ID]; known || len(f.labels) < MaxMembers {
		f.labels[s.ID] = Label{Name: s.Name, Address: s.Address}
	}
	if f.status.Phase == Joining || f.status.Phase == Joined || f.status.Promise != nil && !f.status.Promise.Has(s.ID) {
		return
	}
	if s.ID != f.cfg.ID && (spoke || s.Phase != Joined) {
		f.known.add(s.Address, heard)
	}
	if s.Phase == Joined {
		return // ignore its candidates, so that a group that discovery no longer finds is forgotten
	}
	for _, a := range s.Candidates {
		f.known.add(a, learned)
	}
}
