package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// stableAtOnce is how long a node waits for others that nobody has named, if there are none.
const stableAtOnce = time.Millisecond

// newFounder returns the part that founds a group or finds one.
func newFounder(c *Config, p bootstrap.Prober) (*bootstrap.Founder, error) {
	cfg := bootstrap.Config{ID: c.Self.ID, Name: c.Self.Name, Address: c.Self.Address(), Known: c.Peers.Addresses(),
		ClusterSize: c.ClusterSize, Voters: c.Self.About.Voters, Level: c.Self.About.Level,
		Existing: c.Existing, Find: c.Finder.Find, ProbeTimeout: c.Port.Within(bootstrap.DefaultProbeTimeout),
		StableFor: 2 * c.Port.Within(lookEvery), Logger: c.Log}
	if c.AtOnce {
		cfg.StableFor = stableAtOnce
	}
	return bootstrap.New(cfg, promiseStore{c}, p)
}

// promiseStore stores the decisions of the founding agreement in the data directory.
type promiseStore struct{ *Config }

var _ bootstrap.Keeper = promiseStore{}

func (s promiseStore) Load() (*bootstrap.Promise, string, error) {
	m := s.Dir.Membership()
	return m.Promise, m.ClusterID, nil
}

func (s promiseStore) SavePromise(p bootstrap.Promise, members map[string]bootstrap.Label) error {
	s.learnAddresses(members)
	s.Peers.Save(s.Dir, s.Log) // the promise names the members by ID only
	return s.Dir.SetPromise(p)
}

// SaveJoined writes Raft's first configuration, which is the same on all founders that vote.
// Addresses are IDs, so that a node can move without a change of membership (guard 12).
// raft.BootstrapCluster cannot repeat its two writes after a crash between them. This function can,
// because no node has voted before Raft is served.
func (s promiseStore) SaveJoined(p bootstrap.Promise) error {
	logs, stable, _ := s.Dir.RaftStores()
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("look into the log: %w", err)
	}
	first := configuration(p)
	if last == 0 && replica.Contains(first, raft.ServerID(s.Self.ID)) {
		// A node that was in a group before, without a log, keeps its later term.
		if term, err := stable.GetUint64([]byte(raftTermKey)); err != nil || term == 0 {
			if err := errors.Join(err, stable.SetUint64([]byte(raftTermKey), 1)); err != nil {
				return fmt.Errorf("write raft's first term: %w", err)
			}
		}
		entry := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(first)}
		if err := logs.StoreLog(entry); err != nil {
			return fmt.Errorf("write raft's first configuration: %w", err)
		}
	}
	if err := s.Dir.SetJoined(p.ClusterID()); err != nil {
		return err
	}
	s.Self.Founded.Store(new(time.Now()))
	return nil
}

func (s promiseStore) Unbind() error { return s.Dir.Unbind() }

// raftTermKey is the key under which raft stores its term (keyCurrentTerm in its raft.go).
const raftTermKey = "CurrentTerm"

// configuration returns Raft's first configuration: the founders that vote. The others start as
// agents, and the Raft leader makes some of them spares.
func configuration(p bootstrap.Promise) (first raft.Configuration) {
	for _, id := range p.Nodes[:p.Voters] {
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id),
			Suffrage: raft.Voter})
	}
	return first
}

var _ bootstrap.Prober = (*discovery)(nil)

func (d *discovery) Probe(ctx context.Context, addr string, mine bootstrap.Status) (bootstrap.Status, error) {
	a := d.probeAddr(ctx, addr, mine)
	if refused, ok := errors.AsType[*peer.HelloError](a.Err); ok && refused.Code == peer.CodeClusterName {
		return a.Report.Status, fmt.Errorf("%w, %q", bootstrap.ErrOtherName, refused.Peer.ClusterName)
	}
	return a.Report.Status, a.Err
}

func (d *discovery) probeAddr(ctx context.Context, addr string, mine bootstrap.Status) probe.Answer {
	a := probe.Send(ctx, d.Port, addr, mine)
	d.refusedForGood(a.Err)
	return a
}

// ask probes all addresses except this node's own, up to probesAtOnce at a time. It returns the
// answers as they come, until ctx ends.
func (d *discovery) ask(ctx context.Context, addresses []string) <-chan probe.Answer {
	mine := d.founder.Status()
	slices.Sort(addresses)
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(a string) bool { return a == "" || a == mine.Address })
	answers := make(chan probe.Answer, len(addresses))
	free := make(chan struct{}, probesAtOnce)
	var wg sync.WaitGroup
	for _, addr := range addresses {
		wg.Go(func() {
			free <- struct{}{}
			defer func() { <-free }()
			answers <- d.probeAddr(ctx, addr, mine)
		})
	}
	go func() {
		wg.Wait()
		close(answers)
	}()
	return answers
}

// askAround probes the addresses of --join and of the members.
func (d *discovery) askAround(ctx context.Context) <-chan probe.Answer {
	addresses, _ := d.find(ctx)
	return d.ask(ctx, append(addresses, d.Peers.MemberAddresses()...))
}

// find looks up --join. A DNS server that does not answer must not delay a search, so find then returns what
// the last lookup has found.
func (d *discovery) find(ctx context.Context) ([]string, []error) {
	ctx, cancel := context.WithTimeout(ctx, findWithin)
	defer cancel()
	return d.Finder.Find(ctx)
}
