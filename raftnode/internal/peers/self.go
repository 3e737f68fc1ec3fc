package peers

import (
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// Self describes the local node: its identity and the cluster that it belongs to. All methods are safe for concurrent
// use.
type Self struct {
	ID          string
	Name        string
	Meta        peer.NodeMeta
	ClusterName func() string // returns "" if the cluster has no name
	Instance    string        // chosen at random on each start
	Started     time.Time

	Joined  atomic.Bool // the node belongs to a cluster
	Leaving atomic.Bool // the node is leaving its cluster

	BootstrappedAt atomic.Pointer[time.Time] // when this process took part in bootstrapping the cluster; nil if it did not

	address atomic.Pointer[string]
	lineage atomic.Pointer[clusterLineage]
	status  atomic.Pointer[peer.NodeStatus]
}

// clusterLineage is a cluster ID and the IDs of the clusters that it has replaced through recovery, newest first.
type clusterLineage struct {
	cluster  string
	replaced []string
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

// Status returns the status that this node reports to its peers, which show it to operators.
func (s *Self) Status() peer.NodeStatus {
	if c := s.status.Load(); c != nil {
		return *c
	}
	return peer.NodeStatus{}
}

// UpdateStatus applies f to the node's status and reports whether the status changed. f may be called more than once.
func (s *Self) UpdateStatus(f func(*peer.NodeStatus)) bool {
	for {
		old, changed := s.status.Load(), s.Status()
		f(&changed)
		if s.status.CompareAndSwap(old, &changed) {
			return old == nil && changed != (peer.NodeStatus{}) || old != nil && *old != changed
		}
	}
}

// SetCluster sets this node's cluster ID and the IDs of the clusters that it has replaced through recovery. Every
// node sends both in its hello, so a member of a replaced cluster stops as soon as it contacts any node of the new
// one.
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

// Cluster returns the ID of this node's cluster; empty if it has none.
func (s *Self) Cluster() string { return s.loadLineage().cluster }

// Replaced returns the IDs of the clusters that this node's cluster has replaced through recovery, newest first.
func (s *Self) Replaced() []string { return s.loadLineage().replaced }

// Identity returns the identity that this node presents to its peers. incarnation is the progress of its data
// directory.
func (s *Self) Identity(incarnation peer.Incarnation) peer.Identity {
	incarnation.Instance = s.Instance
	g := s.loadLineage() // read once: a cluster must not name itself as replaced
	return peer.Identity{ClusterName: s.ClusterName(), ClusterID: g.cluster, Ancestors: g.replaced,
		NodeID: s.ID, Name: s.Name, Address: s.Address(), Incarnation: incarnation, Meta: s.Meta}
}

// Describe returns this node's entry for the cluster view, with the role set to Proxy.
func (s *Self) Describe() Node {
	return Node{ID: s.ID, Name: s.Name, Address: s.Address(), Role: Proxy, Zone: s.Meta.Zone, Release: s.Meta.Release,
		Ephemeral: s.Meta.Ephemeral, Level: s.Meta.FeatureLevel, NodeStatus: s.Status()}
}
