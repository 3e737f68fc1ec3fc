package clusterview

import (
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// Self describes the local node: its identity and the cluster that it belongs to. All methods are safe for concurrent
// use.
type Self struct {
	ID          string
	Name        string
	Meta        peer.NodeMeta
	ClusterName func() string // returns "" if the cluster has no name
	InstanceID  string        // chosen at random on each start
	StartedAt   time.Time
	Alarms      *alarm.Set // the node's lasting problems

	Joined atomic.Bool // the node belongs to a cluster

	BootstrappedAt atomic.Pointer[time.Time] // when this process took part in bootstrapping the cluster; nil if it did not

	address atomic.Pointer[string]
	lineage atomic.Pointer[clusterLineage]
	status  atomic.Pointer[peer.NodeStatus]
}

// clusterLineage is a cluster ID and the IDs of the clusters that it has replaced through recovery, newest first.
type clusterLineage struct {
	clusterID          string
	replacedClusterIDs []string
}

// Address returns the host:port that peers dial; empty until the peer port is open.
func (s *Self) Address() string {
	if address := s.address.Load(); address != nil {
		return *address
	}
	return ""
}

// SetAddress sets the host:port that peers dial.
func (s *Self) SetAddress(address string) { s.address.Store(&address) }

// Status returns the status that this node reports to its peers. The peers show it to operators.
func (s *Self) Status() peer.NodeStatus {
	if c := s.status.Load(); c != nil {
		return *c
	}
	return peer.NodeStatus{}
}

// UpdateStatus applies f to the node's status. f may be called more than once.
func (s *Self) UpdateStatus(f func(*peer.NodeStatus)) {
	for {
		old := s.status.Load()
		changed := s.Status()
		f(&changed)
		if s.status.CompareAndSwap(old, &changed) {
			return
		}
	}
}

// SetCluster sets this node's cluster ID and the IDs of the clusters that this cluster has replaced through
// recovery. Every node sends these IDs in its handshake. A member of a replaced cluster therefore finds out, and
// stops, as soon as it contacts any node of the new cluster.
func (s *Self) SetCluster(cluster string, replaced []string) {
	s.lineage.Store(&clusterLineage{cluster, replaced})
}

// loadLineage returns this node's cluster lineage, or the zero value if it has no cluster.
func (s *Self) loadLineage() clusterLineage {
	if g := s.lineage.Load(); g != nil {
		return *g
	}
	return clusterLineage{}
}

// ClusterID returns the ID of this node's cluster; empty if it has none.
func (s *Self) ClusterID() string { return s.loadLineage().clusterID }

// ReplacedClusterIDs returns the IDs of the clusters that this node's cluster has replaced through recovery, newest
// first.
func (s *Self) ReplacedClusterIDs() []string { return s.loadLineage().replacedClusterIDs }

// Identity returns the identity that this node presents to its peers. incarnation describes how far this node's
// data directory has advanced, which lets peers detect a directory that was rolled back.
func (s *Self) Identity(incarnation peer.Incarnation) peer.Identity {
	incarnation.InstanceID = s.InstanceID
	g := s.loadLineage() // load once; after a concurrent change, the cluster could appear as its own ancestor
	return peer.Identity{
		ClusterName:        s.ClusterName(),
		ClusterID:          g.clusterID,
		ReplacedClusterIDs: g.replacedClusterIDs,
		NodeID:             s.ID,
		Name:               s.Name,
		Address:            s.Address(),
		Incarnation:        incarnation,
		Meta:               s.Meta,
	}
}

// ClusterViewEntry returns this node's entry for the cluster view. Self does not know the Raft configuration, so the role
// defaults to Proxy, and the caller must correct it if this node is a member.
func (s *Self) ClusterViewEntry() Node {
	return Node{
		ID:              s.ID,
		Name:            s.Name,
		Address:         s.Address(),
		Role:            Proxy,
		Zone:            s.Meta.Zone,
		Release:         s.Meta.ReleaseVersion,
		Ephemeral:       s.Meta.Ephemeral,
		MaxFeatureLevel: s.Meta.FeatureLevel,
		NodeStatus:      s.Status(),
	}
}
