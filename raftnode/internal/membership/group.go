// Package membership keeps a node in its group. It founds the group or finds one, finds members that have
// moved, and changes the members on the Raft leader.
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

// Config is what a Group uses of its node. All fields are required.
type Config struct {
	Self    *peers.Self
	Peers   *peers.Table
	Port    *peer.Port
	Replica *replica.Replica
	Dir     *store.Dir
	Links   *forward.Client
	Finder  *discover.Finder // resolves --join
	Timing  replica.Timing
	Pauses  *replica.Pauses
	Log     *slog.Logger

	ClusterSize int
	AtOnce      bool // found a group as soon as it is complete
	Existing    bool // join a group, never found one

	Replaced func()              // called when this agent has gone from its group to another one
	Changed  func(kind string)   // called after this node, as Raft leader, has changed the members
	Stop     func(error)         // stops the node
	Health   func() probe.Health // called once this node has joined
}

// StaleError is the reason to stop a node whose knowledge of the group is out of date. Others can
// already have the locks that its clients hold.
type StaleError struct{ Err error }

func (e StaleError) Error() string { return e.Err.Error() }

// refusedForGood reports whether err means that peers refuse this node because its disk was rolled
// back (guard 15). If so, it stops the node.
func (c *Config) refusedForGood(err error) bool {
	refused, ok := errors.AsType[*peer.HelloError](err)
	if !ok || refused.Ours || refused.Code != peer.CodeSuperseded && refused.Code != peer.CodeRolledBack ||
		c.Port.IsFromCopy(refused.Peer) {
		return false
	}
	c.Stop(StaleError{fmt.Errorf("the peers of this node refuse it: %s", refused.Message)})
	return true
}

// learnAddresses adds nodes to the address book. It does not change known addresses, because a node
// reports its own address more reliably than others do.
func (c *Config) learnAddresses(members map[string]bootstrap.Label) {
	for id, label := range members {
		if c.Peers.Get(id).Address == "" {
			c.Peers.Book.Learn(id, peer.Entry{Address: label.Address, Name: label.Name})
		}
	}
}

// belongTo makes this node a node of a cluster, which may have replaced others.
func (c *Config) belongTo(cluster string) { c.Self.BelongTo(cluster, c.Dir.Membership().Replaced) }

// Group joins a node to its group. Then it starts and stops raft on the node, as the group's Raft
// leader decides. All exported methods are safe for concurrent use.
type Group struct {
	*Config
	closing   context.Context // ends when the node closes
	founder   *bootstrap.Founder
	discovery *discovery
	restart   chan string      // has a value, the reason, when raft must be restarted
	replaced  chan replacement // has a value when another cluster has replaced this node's
	started   bool             // the discovery and the connection to the Raft leader run
	work      sync.WaitGroup

	ended    time.Time // when this node, the last voter, has ended the group; used only by Leave
	removals sync.Map  // by node ID: removal
}

// New returns the Group of a node. Run starts its work. ctx ends when the node closes.
func New(ctx context.Context, cfg Config) (*Group, error) {
	g := &Group{Config: &cfg, closing: ctx, restart: make(chan string, 1), replaced: make(chan replacement, 1)}
	g.discovery = &discovery{Group: g, lost: replica.NewNotifier(), callers: make(chan peer.Hello, maxMet),
		met: map[string]acquaintance{}, taken: map[string]time.Time{}}
	var err error
	if g.founder, err = newFounder(&cfg, g.discovery); err != nil {
		return nil, err
	}
	cfg.Port.Handle(peer.KindProbe, g.discovery.serve)
	cfg.Replica.Connect(cfg.Port, g)
	return g, nil
}

// Waiting returns why this node has no group yet; empty once it has one.
func (g *Group) Waiting() string { return g.founder.Waiting() }

// The methods of replica.Group.
var _ replica.Group = (*Group)(nil)

func (g *Group) Leader() string                               { return g.Links.Leader() }
func (g *Group) LeaderChanged()                               { g.Peers.LeaderChange.Send() }
func (g *Group) NameOf(id string) string                      { return g.Peers.NameOf(id) }
func (g *Group) Successor(c raft.Configuration) raft.ServerID { return g.Peers.Successor(c) }

// Restart implements replica.Group. It asks for a restart of raft on this node.
func (g *Group) Restart(reason string) {
	select {
	case g.restart <- reason:
	default:
	}
}

// Lead implements replica.Group. It changes the members until ctx ends.
func (g *Group) Lead(ctx context.Context, l *replica.Leadership) {
	r := &reconciler{Group: g, leadership: l, seen: map[raft.ServerID]observation{}, unreached: map[string]failedDial{}}
	r.run(ctx)
}

// ReplacedBy reports that another cluster has replaced a cluster, this node's. by is the hello of one of
// its nodes. The goroutine of Run acts on it. If that is busy with another report, this one is dropped:
// discovery repeats it.
func (g *Group) ReplacedBy(cluster string, by peer.Hello) {
	select {
	case g.replaced <- replacement{cluster, by}:
	default:
	}
}
