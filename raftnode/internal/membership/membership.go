// Package membership manages a node's membership in its cluster.
//
// A [Manager] bootstraps a cluster or joins an existing one, and then starts and stops raft as the leader assigns the
// node a role. In the background, discovery probes other nodes to find the leader and members whose address has
// changed, and to detect split brain. On the leader, a reconciler tracks the members' health and makes the
// configuration changes that package autopilot recommends.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/discover"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Config holds the dependencies and settings of a Manager. All fields are required.
type Config struct {
	Self      *peers.Self
	Peers     *peers.Table
	Port      *peer.Mux
	Replica   *replica.Replica
	Dir       *store.Dir
	Forwarder *forward.Client
	Finder    *discover.Finder // resolves --join
	Timing    replica.Timing
	Pauses    *replica.PauseDetector
	Log       *slog.Logger

	BootstrapExpect      int
	BootstrapImmediately bool // bootstrap as soon as BootstrapExpect nodes are found
	JoinOnly             bool // join an existing cluster; never bootstrap

	OnClusterReplaced func()              // called when this proxy has switched to another cluster
	OnConfigChange    func(kind string)   // called after this node, as leader, has changed the configuration
	Stop              func(error)         // stops the node
	Health            func() probe.Health // called once this node has joined
}

// StaleError is the reason for stopping a node whose view of the cluster is out of date. The locks that its clients
// hold may already have been granted to others.
type StaleError struct{ Err error }

func (e StaleError) Error() string { return e.Err.Error() }

// stopIfRolledBack stops the node if err shows that a peer rejects it because its data directory was rolled back or
// superseded. It reports whether it did so.
func (c *Config) stopIfRolledBack(err error) bool {
	helloErr, ok := errors.AsType[*peer.HelloError](err)
	if !ok || helloErr.RejectedLocally || helloErr.Code != peer.CodeSuperseded && helloErr.Code != peer.CodeRolledBack ||
		c.Port.IsFromClone(helloErr.Peer) {
		return false
	}
	c.Stop(StaleError{fmt.Errorf("this node was rejected by its peers: %s", helloErr.Message)})
	return true
}

// learnAddresses adds nodes to the address book. It does not overwrite known addresses, because a node reports its
// own address more reliably than others do.
func (c *Config) learnAddresses(members map[string]bootstrap.NodeInfo) {
	for id, label := range members {
		if c.Peers.Get(id).Address == "" {
			c.Peers.Registry.SetEndpoint(id, peer.Endpoint{Address: label.Address, Name: label.Name})
		}
	}
}

// setCluster sets this node's cluster ID, along with the IDs of the clusters that it has replaced.
func (c *Config) setCluster(cluster string) { c.Self.SetCluster(cluster, c.Dir.Membership().Replaced) }

// Manager joins a node to its cluster, and then starts and stops raft on it as the leader decides. All exported
// methods are safe for concurrent use.
type Manager struct {
	*Config
	closing      context.Context // canceled when the node shuts down
	bootstrapper *bootstrap.Bootstrapper
	discovery    *discovery
	restart      chan string      // receives the reason when raft must be restarted
	replaced     chan replacement // receives a report when this node's cluster has been replaced
	started      bool             // whether discovery and the forwarding client are running
	wg           sync.WaitGroup

	dissolvedAt time.Time // when this node, as the last voter, dissolved the cluster; used only by Leave
	removals    sync.Map  // node ID to removal
}

// New returns a Manager, which does nothing until Run is called. ctx must be canceled when the node shuts down.
func New(ctx context.Context, cfg Config) (*Manager, error) {
	g := &Manager{Config: &cfg, closing: ctx, restart: make(chan string, 1), replaced: make(chan replacement, 1)}
	g.discovery = &discovery{Manager: g, dialFailed: replica.NewNotifier(), inboundProbes: make(chan peer.Hello, maxSightings),
		sightings: map[string]sighting{}, probedAt: map[string]time.Time{}}
	var err error
	if g.bootstrapper, err = newBootstrapper(&cfg, g.discovery); err != nil {
		return nil, err
	}
	cfg.Port.Handle(peer.KindProbe, g.discovery.serveProbe)
	cfg.Replica.Connect(cfg.Port, g)
	return g, nil
}

// WaitReason returns why this node has no cluster yet, or "" once it has one.
func (g *Manager) WaitReason() string { return g.bootstrapper.WaitReason() }

// Manager provides the replica's hooks.
var _ replica.Hooks = (*Manager)(nil)

func (g *Manager) Leader() string          { return g.Forwarder.Leader() }
func (g *Manager) LeaderChanged()          { g.Peers.LeaderChange.Send() }
func (g *Manager) NameOf(id string) string { return g.Peers.NameOf(id) }
func (g *Manager) TransferTarget(c raft.Configuration) raft.ServerID {
	return g.Peers.TransferTarget(c)
}

// Restart implements [replica.Hooks] by requesting a restart of raft on this node.
func (g *Manager) Restart(reason string) {
	select {
	case g.restart <- reason:
	default:
	}
}

// Lead implements [replica.Hooks]. It reconciles the cluster's membership until ctx is done.
func (g *Manager) Lead(ctx context.Context, l *replica.LeaderTerm) {
	r := &reconciler{Manager: g, term: l, memberHealth: map[raft.ServerID]memberHealth{}, failedDials: map[string]failedDial{}}
	r.run(ctx)
}

// ReplacedBy reports that cluster, to which this node belongs, has been replaced. by is the hello from a node of the
// new cluster. The Run goroutine handles the report. If another report is already pending, this one is dropped, and
// discovery repeats it later.
func (g *Manager) ReplacedBy(cluster string, by peer.Hello) {
	select {
	case g.replaced <- replacement{cluster, by}:
	default:
	}
}
