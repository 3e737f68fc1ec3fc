package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// immediateBootstrapStabilityWindow is how long the set of discovered nodes must stay unchanged before they bootstrap a
// cluster, if Config.BootstrapImmediately is set. It is so short that the nodes effectively do not wait.
const immediateBootstrapStabilityWindow = time.Millisecond

// newBootstrapper returns the component that bootstraps a new cluster or finds an existing one.
func newBootstrapper(c *Config, p bootstrap.Prober) (*bootstrap.Bootstrapper, error) {
	cfg := bootstrap.Config{
		ID:                   c.Self.ID,
		Name:                 c.Self.Name,
		Address:              c.Self.Address(),
		LastKnownMemberAddrs: c.Peers.Addresses(),
		ExpectedNodes:        c.BootstrapExpect,
		Voters:               c.Self.Meta.MaxVoters,
		FeatureLevel:         c.Self.Meta.FeatureLevel,
		JoinOnly:             c.JoinOnly || c.Self.Meta.ProxyOnly,
		NeedsInit:            c.NeedsInit,
		DefersToInit:         c.DefersToInit,
		RefusesInit:          c.JoinOnly,
		DiscoverAddresses:    c.JoinAddrFinder.Find,
		ProbeTimeout:         c.PeerPort.WithRTTAllowance(bootstrap.DefaultProbeTimeout),
		StabilityWindow:      2 * c.PeerPort.WithRTTAllowance(fastDiscoveryInterval),
		Logger:               c.Log,
	}
	if c.BootstrapImmediately && !cfg.JoinOnly && !cfg.NeedsInit { // the window also paces the probes of a node that waits
		cfg.StabilityWindow = immediateBootstrapStabilityWindow
	}
	return bootstrap.New(cfg, bootstrapStore{c}, p)
}

// bootstrapStore persists the decisions of the bootstrap protocol in the data directory.
type bootstrapStore struct{ *Config }

var _ bootstrap.Store = bootstrapStore{}

func (s bootstrapStore) Load() (*bootstrap.Promise, string, error) {
	m := s.Dir.Membership()
	return m.BootstrapPromise, m.ClusterID, nil
}

func (s bootstrapStore) SavePromise(p bootstrap.Promise, members map[string]peer.Endpoint) error {
	s.learnAddresses(members)
	s.Peers.Flush(s.Dir, s.Log) // the bootstrap vote only has the members' IDs
	return s.Dir.SetBootstrapPromise(p)
}

// SaveJoined writes the initial Raft configuration, which is identical on all initial voters. Node IDs serve as
// Raft addresses, so a node can change its address without a membership change.
//
// It replaces raft.BootstrapCluster, which cannot be retried after a crash between its two writes. Repeating the writes
// here is safe, because this node has not started Raft yet and so has not voted.
func (s bootstrapStore) SaveJoined(p bootstrap.Promise) error {
	logs, stable, _ := s.Dir.RaftStores()
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read last log index: %w", err)
	}
	first := initialConfiguration(p)
	if last == 0 && replica.ContainsServer(first, raft.ServerID(s.Self.ID)) {
		// Set the term to 1 only if none is stored. A node that was in another cluster may have a higher term, which
		// must not decrease.
		if term, err := stable.GetUint64([]byte(raftTermKey)); err != nil || term == 0 {
			if err := errors.Join(err, stable.SetUint64([]byte(raftTermKey), 1)); err != nil {
				return fmt.Errorf("write initial Raft term: %w", err)
			}
		}
		entry := &raft.Log{
			Index: 1,
			Term:  1,
			Type:  raft.LogConfiguration,
			Data:  raft.EncodeConfiguration(first),
		}
		if err := logs.StoreLog(entry); err != nil {
			return fmt.Errorf("write initial Raft configuration: %w", err)
		}
	}
	if err := s.Dir.SetJoinedCluster(p.ClusterID()); err != nil {
		return err
	}
	s.Self.BootstrappedAt.Store(new(time.Now()))
	return nil
}

func (s bootstrapStore) ClearMembership() error { return s.Dir.ClearMembership() }

// raftTermKey is the key under which raft stores its term (keyCurrentTerm in its raft.go).
const raftTermKey = "CurrentTerm"

// initialConfiguration returns the first Raft configuration, which consists of the initial voters. The other nodes
// start as proxies, and the leader later adds some of them as non-voters.
func initialConfiguration(p bootstrap.Promise) (first raft.Configuration) {
	for _, id := range p.NodeIDs[:p.Voters] {
		first.Servers = append(first.Servers, raft.Server{
			ID:       raft.ServerID(id),
			Address:  raft.ServerAddress(id),
			Suffrage: raft.Voter,
		})
	}
	return first
}

var _ bootstrap.Prober = (*discovery)(nil)

func (d *discovery) Probe(ctx context.Context, addr string, status bootstrap.Status) (bootstrap.Status, error) {
	a := d.probeAddr(ctx, addr, status)
	// An initial member may fail before its first connection within the cluster, and the leader must still describe it.
	lists := func(p *bootstrap.Promise) bool { return p != nil && slices.Contains(p.NodeIDs, a.Hello.NodeID) }
	if a.Err == nil && (lists(status.Promise) || lists(a.Report.Status.Promise)) {
		d.Peers.RecordHelloMeta(a.Hello)
	}
	d.recordBootstrapContact(a)
	return a.Report.Status, a.Err
}

func (d *discovery) probeAddr(ctx context.Context, addr string, status bootstrap.Status) probe.Result {
	a := probe.Send(ctx, d.PeerPort, addr, status)
	d.stopIfRolledBack(a.Err)
	d.recordProbeResult(a)
	return a
}

// probeAll probes all addresses except this node's own, up to maxConcurrentProbes at a time. It delivers the
// responses as they arrive and closes the channel once every probe has finished or been canceled by ctx.
func (d *discovery) probeAll(ctx context.Context, addresses []string) <-chan probe.Result {
	return d.probeUnless(ctx, addresses, func(string) bool { return false })
}

// probeUnless is like probeAll, but omits the addresses for which skip returns true. It calls skip concurrently, as
// part of each probe, so a call that blocks has the same effect on the other addresses as a slow dial.
func (d *discovery) probeUnless(ctx context.Context, addresses []string, skip func(addr string) bool) <-chan probe.Result {
	status := d.bootstrapper.Status()
	addresses = slices.Sorted(slices.Values(addresses)) // a copy, because it is read after probeAll returns
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(a string) bool { return a == "" || a == status.Address })
	responses := make(chan probe.Result, len(addresses))
	go func() {
		var group errgroup.Group
		group.SetLimit(maxConcurrentProbes)
		for _, addr := range addresses {
			group.Go(func() error {
				if !skip(addr) {
					responses <- d.probeAddr(ctx, addr, status)
				}
				return nil
			})
		}
		_ = group.Wait() // the functions return no errors
		close(responses)
	}()
	return responses
}

// probeJoinAndMemberAddrs probes the --join addresses and the members' addresses.
func (d *discovery) probeJoinAndMemberAddrs(ctx context.Context) <-chan probe.Result {
	addresses, _ := d.lookupJoinAddrs(ctx)
	return d.probeAll(ctx, append(addresses, d.Peers.MemberAddresses()...))
}

// lookupJoinAddrs resolves --join. An unresponsive DNS server must not delay a search, so after dnsLookupTimeout it
// returns the result of the previous lookup.
func (d *discovery) lookupJoinAddrs(ctx context.Context) ([]string, []error) {
	ctx, cancel := context.WithTimeout(ctx, dnsLookupTimeout)
	defer cancel()
	return d.JoinAddrFinder.Find(ctx)
}
