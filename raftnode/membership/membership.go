// Package membership manages a node's membership in its cluster.
//
// A [Manager] bootstraps a cluster or joins an existing one, and then starts and stops raft as the leader assigns the
// node a role. In the background, discovery probes other nodes to find the leader and members whose address has
// changed, and to detect split brain. On the leader, a reconciler tracks the members' health and makes the
// configuration changes that package autopilot recommends.
package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/discover"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/store"
)

// Config holds the dependencies and settings of a Manager. All fields are required.
type Config struct {
	Self           *clusterview.Self
	Peers          *clusterview.Table
	PeerPort       *peer.Mux
	Replica        *replica.Replica
	Dir            *store.Dir
	Forwarder      *forward.Client
	JoinAddrFinder *discover.Finder // resolves --join
	Timing         replica.Timing
	PauseDetector  *replica.PauseDetector
	Log            *slog.Logger

	BootstrapExpect      int
	BootstrapImmediately bool // bootstrap as soon as BootstrapExpect nodes are found
	JoinOnly             bool // join an existing cluster; never bootstrap, nor permit other nodes to
	NeedsInit            bool // bootstrap only with the permission of `sidelock init`
	DefersToInit         bool // do not bootstrap while another node waits for that permission

	OnClusterReplaced func()              // called when this proxy has switched to another cluster
	OnConfigChange    func(kind string)   // called after this node, as leader, has changed the configuration
	StopNode          func(error)         // stops the node
	Health            func() probe.Health // returns this node's health; called only once Run has found a cluster
}

// StaleNodeError is the reason for stopping a node whose view of the cluster is out of date. The locks that its clients
// hold may already have been granted to others.
type StaleNodeError struct{ Err error }

func (e StaleNodeError) Error() string { return e.Err.Error() }

// stopIfRolledBack checks whether err is a peer's rejection of this node's data directory as rolled back or superseded.
// If so, it stops this node and returns true, unless [peer.Mux.RejectRollbackReport] rejects that peer instead.
func (c *Config) stopIfRolledBack(err error) bool {
	helloErr, ok := errors.AsType[*peer.HelloError](err)
	if !ok || helloErr.RejectedLocally ||
		helloErr.Code != peer.CodeProcessSuperseded && helloErr.Code != peer.CodeDataRolledBack {
		return false
	}
	if code, _ := c.PeerPort.RejectRollbackReport(helloErr.PeerHello); code != "" {
		return false
	}
	c.StopNode(StaleNodeError{fmt.Errorf("this node was rejected by its peers: %s", helloErr.Message)})
	return true
}

// learnAddresses adds nodes to the address book. It does not overwrite known addresses, because a node reports its
// own address more reliably than others do.
func (c *Config) learnAddresses(members map[string]peer.Endpoint) {
	for id, endpoint := range members {
		if c.Peers.Get(id).Address == "" {
			c.Peers.Registry.SetEndpoint(id, endpoint)
		}
	}
}

// setCluster sets this node's cluster ID, along with the IDs of the clusters that it has replaced.
func (c *Config) setCluster(cluster string) {
	c.Self.SetCluster(cluster, c.Dir.Membership().PreviousClusterIDs)
}

// Manager joins a node to its cluster, and then starts and stops raft on it as the leader decides. All exported
// methods are safe for concurrent use.
type Manager struct {
	*Config
	shutdownCtx            context.Context // canceled when the node shuts down
	bootstrapper           *bootstrap.Bootstrapper
	discovery              *discovery
	probes                 probeHistory
	raftRestartRequests    chan string                // receives the reason when raft must be restarted
	clusterReplacedReports chan clusterReplacedReport // receives a report when this node's cluster has been replaced
	backgroundStarted      bool                       // whether discovery and the forwarding client are running
	wg                     sync.WaitGroup

	dissolvedAt     time.Time // when this node, as the last voter, dissolved the cluster; used only by Leave
	removalRequests sync.Map  // pending and recent removal requests, by node ID
}

// New returns a Manager, which does nothing until Run is called. ctx must be canceled when the node shuts down.
func New(ctx context.Context, cfg Config) (*Manager, error) {
	m := &Manager{
		Config:                 &cfg,
		shutdownCtx:            ctx,
		raftRestartRequests:    make(chan string, 1),
		clusterReplacedReports: make(chan clusterReplacedReport, 1),
	}
	m.discovery = &discovery{
		Manager:               m,
		dialFailed:            replica.NewNotifier(),
		inboundProbes:         make(chan peer.Hello, maxClusterSightings),
		sightings:             map[string]clusterSighting{},
		clusteredAddrProbedAt: map[string]time.Time{},
	}
	var err error
	if m.bootstrapper, err = newBootstrapper(&cfg, m.discovery); err != nil {
		return nil, err
	}
	cfg.PeerPort.Handle(peer.KindProbe, m.discovery.serveProbe)
	cfg.Replica.SetMuxAndHooks(cfg.PeerPort, m)
	return m, nil
}

// NoClusterReason returns why this node has no cluster yet.
func (m *Manager) NoClusterReason() string {
	return cmp.Or(m.bootstrapper.WaitReason(), "looking for a cluster")
}

// Probe implements raftnode.Node.Probe.
func (m *Manager) Probe(init bool) probe.Report {
	return m.discovery.handleProbe(bootstrap.Status{GivesInit: init})
}

// SetPermitExpiry implements raftnode.Node.SetPermitExpiry.
func (m *Manager) SetPermitExpiry(at time.Time) { m.bootstrapper.SetPermitExpiry(at) }

// HadPermitAt reports whether --init-permit-file may have permitted a bootstrap that completed at the given time.
func (m *Manager) HadPermitAt(t time.Time) bool {
	return m.bootstrapper.PermitExpiry().Add(2 * bootstrap.InitTTL).After(t) // the nodes pass the permission on
}

// Manager provides the replica's hooks.
var _ replica.Hooks = (*Manager)(nil)

func (m *Manager) Leader() string          { return m.Forwarder.LeaderID() }
func (m *Manager) LeaderChanged()          { m.Peers.LeaderChange.NotifyAll() }
func (m *Manager) NameOf(id string) string { return m.Peers.NameOf(id) }
func (m *Manager) TransferTarget(c raft.Configuration) raft.ServerID {
	return m.Peers.TransferTarget(c)
}

// RequestRaftRestart implements [replica.Hooks] by requesting a restart of raft on this node.
func (m *Manager) RequestRaftRestart(reason string) {
	select {
	case m.raftRestartRequests <- reason:
	default:
	}
}

// ManageMembership implements [replica.Hooks]. It reconciles the cluster's membership until ctx is done.
func (m *Manager) ManageMembership(ctx context.Context, l *replica.LeaderTerm) {
	r := &reconciler{
		Manager:      m,
		leaderTerm:   l,
		startedAt:    time.Now(),
		memberHealth: map[raft.ServerID]memberHealth{},
		failedDials:  map[string]failedDial{},
	}
	r.run(ctx)
}

// ReportClusterReplaced reports that this node's cluster has been replaced by another one. Its arguments are the ID of
// the replaced cluster and the handshake received from a node of the new cluster.
//
// It does not block: the Run goroutine acts on the report. If another report is already pending, this one is
// dropped, and discovery repeats it later.
func (m *Manager) ReportClusterReplaced(cluster string, by peer.Hello) {
	select {
	case m.clusterReplacedReports <- clusterReplacedReport{cluster, by}:
	default:
	}
}
