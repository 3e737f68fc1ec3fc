package bootstrap

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sidelock/sidelock/internal/loglimit"
	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	// DefaultStabilityWindow is the default for Config.StabilityWindow. A running cluster must discover new nodes
	// within this time, or they could bootstrap a second cluster.
	DefaultStabilityWindow = 2 * time.Second

	// DefaultProbeTimeout is the default for Config.ProbeTimeout.
	DefaultProbeTimeout = time.Second
)

// A Prober sends this node's status to the node at an address and returns that node's status.
type Prober interface {
	Probe(ctx context.Context, addr string, mine Status) (Status, error)
}

// A Store persists this node's bootstrap decisions. A change must be durable when its method returns nil. An error
// aborts the bootstrap.
type Store interface {
	// Load returns the stored promise, or nil, and the ID of the joined cluster, or "".
	Load() (*Promise, string, error)
	// SavePromise stores a promise. It is not called again unless the promise has been removed in between. members
	// holds the names and addresses of the listed nodes. If possible, the addresses should be stored too, and
	// passed in Config.LastKnownMemberAddrs after a restart.
	SavePromise(p Promise, members map[string]peer.Endpoint) error
	// SaveJoined makes this node a member. It writes the initial Raft configuration if there is none, and then
	// records that the node has joined. After a crash between the two steps, it is called again with the same list.
	SaveJoined(Promise) error
	// ClearMembership removes the promise and the joined cluster.
	ClearMembership() error
}

// Config is the configuration of a Bootstrapper.
type Config struct {
	ID                   string   // node ID
	Name                 string   // node name, used in messages
	Address              string   // advertised host:port
	LastKnownMemberAddrs []string // last known member addresses; used only after a promise
	ExpectedNodes        int      // number of initial members (--bootstrap-expect), from 1 to MaxInitialMembers
	Voters               int      // number of initial members that become voters; at least 1, and capped at their total
	FeatureLevel         uint32   // highest feature level that this build supports
	JoinOnly             bool     // never promise; wait for an existing cluster
	NeedsInit            bool     // act as with JoinOnly, except while Init permits a new cluster
	DefersToInit         bool     // do not bootstrap while another node waits for the permission
	RefusesInit          bool     // ignore calls of Init

	// DiscoverAddresses looks up the host:port addresses of other nodes. Any error means that addresses may be missing.
	// While Run is active, a single goroutine calls DiscoverAddresses twice per StabilityWindow. DiscoverAddresses must
	// have a timeout and must return promptly when its context is done.
	DiscoverAddresses func(context.Context) (addresses []string, errs []error)

	// StabilityWindow is how long all nodes must agree on the set of addresses before this node promises a member
	// list. Zero means DefaultStabilityWindow.
	StabilityWindow time.Duration
	ProbeTimeout    time.Duration // limits one probe; 0 means DefaultProbeTimeout
	Logger          *slog.Logger  // nil disables logging
}

// A Bootstrapper runs the bootstrap protocol for one node. Only one goroutine may call Run. All other methods are
// safe for concurrent use.
type Bootstrapper struct {
	cfg            Config
	store          Store
	prober         Prober
	waitLogLimiter *loglimit.Limiter

	lastLoggedReason string // last wait reason logged; used only by Run
	pacerOverdue     bool   // the last wait for the pacer timed out; used only by Run
	probedLargeUnion bool   // the last round covered more than SmallUnionSize addresses; used only by Run

	mu              sync.Mutex
	status          Status                   // without the address lists and members, which are filled in on demand
	addrs           addressSet               // where to look for peers
	endpoints       map[string]peer.Endpoint // latest name and address, by node ID
	lastAgreement   addressAgreement         // as of the last round of probes
	pacing          pacingState              // reset at the start of each round
	permission      permission               // to create a cluster
	permitExpiresAt time.Time                // see SetPermitExpiry
	waitReason      string                   // why there is no cluster yet
	allFresh        bool                     // see FoundOnlyFreshNodes
}

// Result describes the cluster that Run bootstrapped or discovered.
type Result struct {
	ClusterID string
	Members   map[string]peer.Endpoint // latest name and address, by node ID; may be incomplete

	MustJoin  bool     // the cluster already exists and has yet to admit this node
	Address   string   // address of one discovered node
	Addresses []string // sorted addresses of all discovered nodes
}

// New returns a Bootstrapper that resumes from the decisions in store.
func New(cfg Config, store Store, prober Prober) (*Bootstrapper, error) {
	cfg.StabilityWindow = cmp.Or(cfg.StabilityWindow, DefaultStabilityWindow)
	cfg.ProbeTimeout = cmp.Or(cfg.ProbeTimeout, DefaultProbeTimeout)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Voters = min(cfg.Voters, cfg.ExpectedNodes)
	promise, cluster, err := store.Load()
	if err != nil {
		return nil, fmt.Errorf("bootstrap cluster: %w", err)
	}
	if promise != nil && !promise.HasNode(cfg.ID) {
		return nil,
			fmt.Errorf(
				"bootstrap cluster: the promise in the data directory (%s) does not list this node, %s. "+
					"To fix: move the data directory away and restart. "+
					peer.QuorumCheckAdvice, formatPromise(*promise), cfg.ID)
	}
	b := &Bootstrapper{
		cfg:            cfg,
		store:          store,
		prober:         prober,
		waitLogLimiter: loglimit.New(1, WaitReasonLogInterval),
		addrs:          addressSet{expiry: map[string][numSources]time.Time{}},
		endpoints:      map[string]peer.Endpoint{cfg.ID: {Name: cfg.Name, Address: cfg.Address}},
		status: Status{
			ProtocolVersion: ProtocolVersion,
			ID:              cfg.ID,
			InstanceID:      rand.Text(),
			Name:            cfg.Name,
			Address:         cfg.Address,
			ExpectedNodes:   cfg.ExpectedNodes,
			Voters:          cfg.Voters,
			FeatureLevel:    cfg.FeatureLevel,
			JoinOnly:        cfg.JoinOnly,
			Phase:           PhaseFresh,
		},
	}
	b.waitLogLimiter.Allow(waitLogMessage) // skip the first interval, in which waiting is expected
	b.addrs.addUntil(cfg.Address, sourceDirectContact, neverExpires)
	b.pacing.pacer = b.statusLocked()
	if promise != nil {
		b.setPromise(*promise)
		for _, addr := range cfg.LastKnownMemberAddrs { // peers that have already joined do not probe this node
			b.addrs.addUntil(addr, sourceDiscovery, neverExpires)
		}
	}
	if cluster != "" {
		b.setJoined(cluster)
	}
	return b, nil
}

// setPromise puts p into the status that other nodes see. The promise must already be persisted, and the caller must
// hold b.mu.
func (b *Bootstrapper) setPromise(p Promise) { b.status.Phase, b.status.Promise = PhasePromised, &p }

func (b *Bootstrapper) setJoined(cluster string) {
	b.status.Phase = PhaseJoined
	b.status.ClusterID = cluster
	b.permission = permission{}
}

// HandleProbe records the status of the probing node and then returns this node's status. A caller without a node ID that
// gives the permission is `sidelock init`.
func (b *Bootstrapper) HandleProbe(remote Status) Status {
	if remote.ID == "" && remote.GivesInit {
		b.Init()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if remote.Validate() == nil {
		b.addrs.add(remote.DialedAddr, sourceOwnAddress)
		b.recordPeerStatus(remote, true)
	}
	return b.statusLocked()
}

func (b *Bootstrapper) Status() Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.statusLocked()
}

// WaitReason explains in one sentence why there is no cluster yet. It returns "" once there is one.
func (b *Bootstrapper) WaitReason() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waitReason
}

// FoundOnlyFreshNodes reports whether the last round of probes has shown that no cluster exists: discovery succeeded, and
// every address responded as a node in PhaseFresh.
func (b *Bootstrapper) FoundOnlyFreshNodes() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.allFresh
}

// MarkJoined records that this node is now a member of a cluster, so that its probe responses report the
// membership. Call it when the cluster that Run discovered has admitted the node. The cluster ID must already be
// persisted, so that Store.Load returns it after a restart.
func (b *Bootstrapper) MarkJoined(cluster string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setJoined(cluster)
	b.waitReason = ""
}

// statusLocked returns this node's status. The result shares no mutable memory with b. The caller must hold b.mu.
func (b *Bootstrapper) statusLocked() Status {
	s := b.status
	b.describePermission(&s)
	s.CandidateAddresses, s.AddressUnion, s.AddressesIncompleteReason =
		b.addrs.firstHandAddresses(), b.addrs.allAddresses(), b.addrs.incompleteReason()
	if s.Phase == PhaseJoined && s.Promise != nil {
		s.Members = s.Promise.memberEndpoints(b.endpoints)
	}
	return s
}

// recordPeerStatus records the name, address and candidate addresses from another node's validated status. The inbound
// argument is true if the status arrived in a probe, and false if it arrived in the response to one.
//
// Once this node has promised a member list, it ignores the candidates of nodes that are not on the list. Their
// addresses could otherwise lead the listed nodes to a different cluster. The caller must hold b.mu.
func (b *Bootstrapper) recordPeerStatus(s Status, inbound bool) {
	// A caller that only waits for a cluster contributes its candidates, but does not become one.
	onlyWaits := inbound && s.JoinOnly && s.Phase == PhaseFresh && s.AddressesIncompleteReason == ""
	b.pacing.record(s)
	b.recordPermission(s)
	if _, known := b.endpoints[s.ID]; known || !onlyWaits && len(b.endpoints) < MaxStatusMembers {
		b.endpoints[s.ID] = peer.Endpoint{Name: s.Name, Address: s.Address}
	}
	if b.status.Phase == PhaseJoining || b.status.Phase == PhaseJoined ||
		b.status.Promise != nil && !b.status.Promise.HasNode(s.ID) {
		return
	}
	if s.ID != b.cfg.ID && !onlyWaits && (inbound || s.Phase != PhaseJoined) {
		b.addrs.add(s.Address, sourceDirectContact)
	}
	if s.Phase == PhaseJoined {
		// Ignore the addresses that a cluster member reports. Recording them would keep them from expiring after
		// discovery has stopped returning them.
		return
	}
	for _, a := range s.CandidateAddresses {
		if !onlyWaits || a != s.Address {
			b.addrs.add(a, sourcePeerReport)
		}
	}
}

const (
	// ProbeInterval is the normal delay between rounds of probes.
	ProbeInterval = 100 * time.Millisecond

	// MaxProbeInterval is the delay between rounds of probes once nothing has changed for ProbeBackoffThreshold.
	MaxProbeInterval = time.Second

	// ProbeBackoffThreshold is how long the reason for waiting must stay the same before probing slows down to
	// MaxProbeInterval.
	ProbeBackoffThreshold = 10 * time.Second

	// WaitReasonLogInterval is the minimum time between two log messages that explain why the node is still waiting.
	WaitReasonLogInterval = time.Second

	// minProbeConcurrency is the number of probes that may be in flight at the same time. It is raised if a round could
	// otherwise take more than maxTimeoutsPerRound probe timeouts.
	minProbeConcurrency = 32
	maxTimeoutsPerRound = 8
)

// Run runs the bootstrap protocol until this node has a cluster, and returns that cluster. It returns immediately if
// the node has already joined one.
//
// If the node has not promised and finds exactly one existing cluster, Run returns it with MustJoin set. The caller
// must then ask to join and call MarkJoined. If the node is not admitted, the caller may call Run again.
//
// Run fails with an error from the context or the store, a *ConflictError, or a *LostPromiseError.
func (b *Bootstrapper) Run(ctx context.Context) (Result, error) {
	if s := b.Status(); s.Phase == PhaseJoined {
		return Result{ClusterID: s.ClusterID, Members: s.Members}, nil
	}
	b.abandonFailedJoin()
	discoveryCtx, stop := context.WithCancel(ctx)
	var lookups sync.WaitGroup
	firstLookup := make(chan struct{}, 1)
	lookups.Go(func() { b.runDiscovery(discoveryCtx, firstLookup) })
	defer func() { stop(); lookups.Wait() }()
	changed := time.Now()
	last := ""
	for {
		start := time.Now()
		probes := b.probeRound(ctx)
		if err := ctx.Err(); err != nil {
			return Result{}, fmt.Errorf("bootstrap cluster: %w; last status: %s", context.Cause(ctx), b.WaitReason())
		}
		if time.Since(start) > b.maxRoundDuration(len(probes)) {
			continue // the process was suspended, so the results are stale
		}
		next, err := b.decideNextAction(probes)
		if err != nil {
			return Result{}, err
		}
		switch {
		case next.promiseToSave != nil:
			if err := b.savePromise(*next.promiseToSave); err != nil {
				return Result{}, err
			}
			changed = time.Now()
			b.followPacer(ctx, changed)
			continue // no further delay: other nodes are waiting for this promise
		case next.retractPromise:
			b.cfg.Logger.Info("a proposed member joined another cluster; retracting bootstrap promise")
			if err := b.RetractPromise(); err != nil {
				return Result{}, err
			}
			continue
		case next.createCluster:
			return b.completeBootstrap()
		case next.clusterToJoin != nil:
			return *next.clusterToJoin, nil
		}
		if next.waitReason != last {
			last = next.waitReason
			changed = time.Now()
		}
		b.logWaitReason(next.waitReason, probes)
		b.waitForNextRound(ctx, time.Since(changed), firstLookup)
	}
}

// decideNextAction chooses this node's next action from one round of probe results, and updates the node's phase
// accordingly.
//
// It holds the same mutex as HandleProbe, which is essential for safety. If this node has told another node that it
// is fresh, it has also recorded that node's addresses, and the decision takes them into account.
func (b *Bootstrapper) decideNextAction(probes map[string]probeResult) (action, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	obs := observations{
		self:            b.statusLocked(),
		probes:          probes,
		endpoints:       b.endpoints,
		lookupStartedAt: b.addrs.lastLookup.startedAt,
		lastAgreement:   b.lastAgreement,
		stabilityWindow: b.cfg.StabilityWindow,
		defersToInit:    b.cfg.DefersToInit,
		permitExpiresAt: b.permitExpiresAt,
		now:             time.Now(),
	}
	s, err := obs.nextAction()
	switch {
	case s.promiseToSave != nil:
		b.status.Phase = PhaseSavingPromise
	case s.clusterToJoin != nil:
		b.cfg.Logger.Info("discovered existing cluster; requesting to join", "cluster_id", s.clusterToJoin.ClusterID, "address",
			s.clusterToJoin.Address)
		b.status.Phase = PhaseJoining // so that others do not list this node
		b.status.ClusterID = s.clusterToJoin.ClusterID
		b.addrs.pinClusterAddresses(*s.clusterToJoin)
		b.permission = permission{}
	}
	b.waitReason = s.waitReason
	b.allFresh = obs.foundOnlyFreshNodes()
	b.lastAgreement = s.agreement
	return s, err
}

// abandonFailedJoin returns the node to PhaseFresh if an earlier call to Run found a cluster but the node was not
// admitted to it. That cluster may have lost its quorum, so the search starts over.
func (b *Bootstrapper) abandonFailedJoin() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.status.Phase == PhaseJoining {
		b.status.Phase = PhaseFresh
		b.status.ClusterID = ""
		b.addrs.unpinClusterAddresses()
	}
}

// RetractPromise discards this node's promise and cluster ID, and returns the node to PhaseFresh. Call it only if the
// cluster that the node has joined or promised to create can no longer exist.
func (b *Bootstrapper) RetractPromise() error {
	if err := b.store.ClearMembership(); err != nil {
		return fmt.Errorf("remove the bootstrap promise and cluster ID from the data directory: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.Phase = PhaseFresh
	b.status.Promise = nil
	b.status.ClusterID = ""
	b.addrs.unpinClusterAddresses()
	return nil
}

// runDiscovery calls Config.DiscoverAddresses at least once per StabilityWindow until ctx is done. It runs concurrently
// with the probe rounds, because a hanging lookup would otherwise make their results stale. It sends one value on
// firstLookup, which must be buffered, when it has recorded the first result.
func (b *Bootstrapper) runDiscovery(ctx context.Context, firstLookup chan<- struct{}) {
	for first := true; ctx.Err() == nil; first = false {
		started := time.Now()
		addrs, errs := b.cfg.DiscoverAddresses(ctx)
		if ctx.Err() != nil {
			return
		}
		b.mu.Lock()
		b.addrs.recordLookup(started, addrs, errs)
		b.mu.Unlock()
		if first {
			firstLookup <- struct{}{}
		}
		sleep(ctx, b.cfg.StabilityWindow/2)
	}
}

const waitLogMessage = "waiting to bootstrap or join a cluster"

// logWaitReason logs why the node is still waiting for a cluster, if the reason has changed, and at most once per
// WaitReasonLogInterval. The network errors of probes do not count as a change, because those of a dead address alternate.
func (b *Bootstrapper) logWaitReason(reason string, probes map[string]probeResult) {
	key := reason
	for _, p := range probes {
		if p.hasNoResponse() {
			key = strings.ReplaceAll(key, p.err.Error(), "")
		}
	}
	if key == b.lastLoggedReason {
		return
	}
	if b.waitLogLimiter.Allow(waitLogMessage) {
		b.lastLoggedReason = key
		level := slog.LevelInfo
		if strings.Contains(reason, initAdvice) { // only an operator can end this wait
			level = slog.LevelWarn
		}
		b.cfg.Logger.Log(context.Background(), level, waitLogMessage, "reason", reason)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// savePromise writes a promise to the store, and only then makes it visible to other nodes in this node's status.
func (b *Bootstrapper) savePromise(p Promise) error {
	b.cfg.Logger.Info("promising to bootstrap cluster", "nodes", p.NodeIDs, "voters", p.Voters, "cluster_id", p.ClusterID())
	b.mu.Lock()
	members := p.memberEndpoints(b.endpoints)
	b.mu.Unlock()
	if err := b.store.SavePromise(p, members); err != nil {
		return fmt.Errorf("save bootstrap promise: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setPromise(p)
	return nil
}

// completeBootstrap makes this node a member of the promised cluster. It writes the membership to the store before
// it reports it to other nodes.
func (b *Bootstrapper) completeBootstrap() (Result, error) {
	p := *b.Status().Promise
	cluster := p.ClusterID()
	if err := b.store.SaveJoined(p); err != nil {
		return Result{}, fmt.Errorf("save membership of cluster %s: %w", cluster, err)
	}
	b.MarkJoined(cluster)
	b.cfg.Logger.Info("bootstrapped cluster", "cluster_id", cluster, "members", len(p.NodeIDs))
	return Result{ClusterID: cluster, Members: b.Status().Members}, nil
}

// probeRound probes all addresses and records the responses.
func (b *Bootstrapper) probeRound(ctx context.Context) map[string]probeResult {
	b.mu.Lock()
	self := b.statusLocked()
	pacer := b.pacing.pacer
	b.pacing = pacingState{pacer: self}
	b.mu.Unlock()
	b.probedLargeUnion = self.hasLargeUnion()
	probes := b.probeForCompletion(ctx, self, pacer)
	if probes == nil {
		probes = b.probeAll(ctx, self)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(probes)) {
		if probes[addr].err == nil {
			b.recordPeerStatus(probes[addr].status, false)
		} else if b.addrs.isOwnAddress(addr) {
			probes[addr] = probeResult{status: self}
		}
	}
	probes[self.Address] = probeResult{status: self}
	return probes
}

// probeResult is the result of probing one address.
type probeResult struct {
	status Status
	err    error
}

// hasNoResponse reports whether the probe failed without a sign that a node is running at the address.
func (r probeResult) hasNoResponse() bool {
	_, untrusted := errors.AsType[peer.CertificateError](r.err)
	_, rejected := errors.AsType[*peer.HelloError](r.err)
	return r.err != nil && r.status.ID == "" && !untrusted && !rejected
}

// probeAll probes every address that this node knows of, except its own, and returns the results by address.
func (b *Bootstrapper) probeAll(ctx context.Context, self Status) map[string]probeResult {
	addrs := slices.DeleteFunc(slices.Clone(self.AddressUnion), func(a string) bool { return a == self.Address })
	results := make([]probeResult, len(addrs))
	var group errgroup.Group
	group.SetLimit(max(minProbeConcurrency, 1+len(addrs)/maxTimeoutsPerRound))
	for i, addr := range addrs {
		group.Go(func() error {
			results[i] = b.probeWithRetry(ctx, addr, self)
			return nil
		})
	}
	_ = group.Wait() // the functions return no errors
	probes := make(map[string]probeResult, len(addrs))
	for i, addr := range addrs {
		probes[addr] = results[i]
	}
	return probes
}

func (b *Bootstrapper) probe(ctx context.Context, addr string, self Status) probeResult {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.ProbeTimeout)
	defer cancel()
	self.DialedAddr = addr
	s, err := b.prober.Probe(ctx, addr, self)
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		err = dial.Err // the wait reason already includes the address
	}
	if err != nil {
		return probeResult{err: fmt.Errorf("unreachable (%w)", err)}
	}
	return probeResult{status: s, err: s.Validate()}
}

// maxRoundDuration returns the longest time that a round of n probes can take. A longer round means that the process
// was suspended.
func (b *Bootstrapper) maxRoundDuration(n int) time.Duration {
	return 2 * b.cfg.ProbeTimeout * time.Duration(1+min(n/minProbeConcurrency, maxTimeoutsPerRound))
}
