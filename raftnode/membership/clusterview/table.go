// Package clusterview tracks what a node knows about its cluster. [Self] describes the local node. [Table] holds the
// address and liveness of every other node, the current leader hint, and the latest [ClusterView], which the leader
// distributes to all nodes.
package clusterview

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// Table holds a record for each other node, along with what the leader and other nodes report about the cluster. All
// methods are safe for concurrent use.
type Table struct {
	*peer.Registry
	Self               *Self
	unreachableTimeout time.Duration
	// LeaderChange fires when the leader, or the route to it, changes.
	LeaderChange     replica.Broadcast
	viewOrConnChange replica.Broadcast // fires on a new view, and when a connection opens or closes
	// leaderHint is the leader as reported by other nodes, or nil if unknown. It is atomic because every forwarded
	// request reads it.
	leaderHint atomic.Pointer[probe.RaftLeader]

	mu                    sync.Mutex
	view                  *ClusterView    // nil until the first view arrives
	members               []*Node         // the voters and non-voters in view
	viewHistory           []*ClusterView  // earlier views, oldest first; only members keep them
	report                *receivedReport // the leader's latest report, or nil if it described another view
	lastPongAt            time.Time       // when a leader last responded to a ping
	lastAnsweredPingAt    time.Time       // when that ping was sent
	clusterHealthFromPeer string          // another node's description of the cluster's health
	uptimeEpochLearnedAt  time.Time       // when this node learned the current epoch
	lastLeaderAt          time.Time       // when this node last led, or received a pong from the leader
	termLearnedAt         time.Time       // when this node got its first view of the current view's term
	lastQuorumContactAt   time.Time       // when a quorum last followed the leader of that term, or of an earlier one

	saveMu  sync.Mutex
	saved   map[string]peer.PersistedPeer // what Save last wrote
	savedAt time.Time

	dissolveMu         sync.Mutex // makes recording a ping and dissolving the cluster mutually exclusive
	dissolvedClusterID string     // ID of a cluster known to be dissolved, or ""
}

// UptimeEpoch returns the cluster's epoch in the form that is sent to peers, or the zero value if there is no view.
func (t *Table) UptimeEpoch() peer.UptimeEpoch {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.view == nil {
		return peer.UptimeEpoch{}
	}
	epoch := t.view.UptimeEpoch
	epoch.Tenure = peer.Tenure{SinceElection: time.Since(t.termLearnedAt), SinceQuorumContact: time.Since(t.lastQuorumContactAt)}
	return splitbrain.AdvertisedUptimeEpoch(epoch, time.Since(t.uptimeEpochLearnedAt), time.Since(t.lastLeaderAt))
}

// RecordQuorumContact records that a quorum followed the leader at the given time, in the term of the view with the
// given version. It does nothing if this node has a different view, which may be from another term.
func (t *Table) RecordQuorumContact(viewVersion uint64, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.view != nil && t.view.Version == viewVersion && at.After(t.lastQuorumContactAt) {
		t.lastQuorumContactAt = at
	}
}

// maxNodesOutsideView is the maximum number of nodes in the address book that are not in the view.
const maxNodesOutsideView = 32

// NewTable returns the peer table for a node. A peer is considered unreachable after unreachableTimeout without
// contact.
func NewTable(self *Self, book *peer.Registry, unreachableTimeout time.Duration) *Table {
	return &Table{Registry: book, Self: self, unreachableTimeout: unreachableTimeout}
}

// IsUnreachable reports whether a node is considered unreachable after the given time without contact. A reachable
// node is not necessarily healthy; see [HealthStatus].
func (t *Table) IsUnreachable(sinceContact time.Duration) bool {
	return sinceContact > t.unreachableTimeout
}

// ViewOrConnChanged returns a channel that is closed when the view or the list of connections changes, and by
// MarkClusterDissolved.
func (t *Table) ViewOrConnChanged() <-chan struct{} { return t.viewOrConnChange.Changed() }

// RecordConnOpened records that a node has opened a forwarding connection to this one.
func (t *Table) RecordConnOpened(h peer.Hello) {
	t.Registry.RecordForwardConnOpened(h)
	t.viewOrConnChange.NotifyAll()
}

// RecordConnClosed records that a forwarding connection has closed.
func (t *Table) RecordConnClosed(h peer.Hello) {
	t.Registry.RecordForwardConnClosed(h)
	t.viewOrConnChange.NotifyAll()
}

// RecordIncomingPing records the state that a node sent in a ping. It reports whether the cluster has been dissolved.
func (t *Table) RecordIncomingPing(h peer.Hello, log peer.LogPosition, state peer.NodeStatus) (dissolved bool) {
	t.dissolveMu.Lock()
	defer t.dissolveMu.Unlock()
	t.Registry.RecordPing(h, log, state)
	return t.isDissolvedLocked()
}

// DissolveClusterUnless marks the cluster as dissolved, meaning permanently shut down, unless stillNeeded returns true.
// It reports whether the cluster is dissolved. The last voter calls it when it leaves.
//
// No ping is recorded while stillNeeded runs. This avoids a race with a node that is just joining. Either stillNeeded
// sees that node, or the node's ping arrives after the dissolution and it is not admitted.
func (t *Table) DissolveClusterUnless(stillNeeded func() bool) bool {
	t.dissolveMu.Lock()
	defer t.dissolveMu.Unlock()
	if !t.isDissolvedLocked() && !stillNeeded() {
		t.dissolvedClusterID = t.Self.ClusterID()
	}
	return t.isDissolvedLocked()
}

// MarkClusterDissolved records that a cluster has been dissolved, so none of its members will respond again.
func (t *Table) MarkClusterDissolved(cluster string) {
	t.dissolveMu.Lock()
	t.dissolvedClusterID = cluster
	t.dissolveMu.Unlock()
	t.viewOrConnChange.NotifyAll()
	t.LeaderChange.NotifyAll()
}

// IsClusterDissolved reports whether this node's cluster has been dissolved.
func (t *Table) IsClusterDissolved() bool {
	t.dissolveMu.Lock()
	defer t.dissolveMu.Unlock()
	return t.isDissolvedLocked()
}

func (t *Table) isDissolvedLocked() bool {
	return t.dissolvedClusterID != "" && t.dissolvedClusterID == t.Self.ClusterID()
}

// View returns the latest cluster view that this node has received, or nil if there is none.
func (t *Table) View() *ClusterView {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.view
}

// UpdateView replaces the view, unless v is from an earlier term or from a cluster that this node no longer belongs
// to. It also prunes nodes that have left the cluster from the address book.
func (t *Table) UpdateView(v *ClusterView) {
	t.mu.Lock()
	if v.ClusterID != t.Self.ClusterID() {
		t.mu.Unlock()
		return
	}
	if v.LeaderID == t.Self.ID {
		t.lastLeaderAt = time.Now()
	}
	if old := t.view; old != nil && (old.Version == v.Version || v.Term < old.Term) {
		t.mu.Unlock()
		return
	}
	if t.view == nil || t.view.UptimeEpoch.ID != v.UptimeEpoch.ID {
		t.uptimeEpochLearnedAt = time.Now()
	}
	if t.view == nil || t.view.Term != v.Term {
		t.termLearnedAt = time.Now()
	}
	t.setViewLocked(v)
	tracked := t.trackedNodesLocked()
	t.mu.Unlock()
	t.syncRegistry(tracked)
	t.viewOrConnChange.NotifyAll()
}

func (t *Table) setViewLocked(v *ClusterView) {
	if t.view != nil && v.HasMember(t.Self.ID) {
		t.viewHistory = append(t.viewHistory, t.view)
		t.viewHistory = slices.Delete(t.viewHistory, 0, max(0, len(t.viewHistory)-maxViewHistory))
	} else {
		t.viewHistory = nil
	}
	t.view = v
	t.members = nil
	for _, s := range v.Nodes {
		if s.Role != Proxy {
			t.members = append(t.members, s)
		}
	}
}

// trackedNodesLocked returns the nodes in the view that this node keeps in its registry. A proxy in a large cluster
// tracks only the members. A member tracks all nodes, because it may become the leader.
func (t *Table) trackedNodesLocked() []*Node {
	if t.view == nil || t.view.IsLarge() && !t.view.HasMember(t.Self.ID) {
		return t.members
	}
	return t.view.Nodes
}

// syncRegistry records the given nodes in the registry. It removes all others once they exceed maxNodesOutsideView.
func (t *Table) syncRegistry(nodes []*Node) {
	listed := map[string]bool{t.Self.ID: true}
	for _, s := range nodes {
		listed[s.ID] = true
		if r := t.Get(s.ID); s.ID != t.Self.ID && !r.IsRecentlyConnected() { // a connected node has described itself
			t.SetEndpoint(s.ID, peer.Endpoint{Address: s.Address, Name: s.Name})
			if s.Role == Proxy {
				t.RecordIncarnation(s.ID, s.Incarnation)
			}
		}
	}
	if others := t.Select(func(id string, _ *peer.NodeState) bool { return !listed[id] }); len(others) > maxNodesOutsideView {
		for id := range others {
			t.Remove(id)
		}
	}
}

// ViewAndMembers returns the latest view, or nil, and the voters and non-voters in it. The caller must not modify them.
func (t *Table) ViewAndMembers() (*ClusterView, []*Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.view, t.members
}

// Reset clears everything known about the cluster before this node joins another one. It must be called after
// Self.SetCluster; otherwise UpdateView could still accept a view of the old cluster.
func (t *Table) Reset() {
	t.mu.Lock()
	t.view = nil
	t.clusterHealthFromPeer = ""
	t.lastPongAt = time.Time{}
	t.lastQuorumContactAt = time.Time{}
	t.lastAnsweredPingAt = time.Time{}
	t.members = nil
	t.viewHistory = nil
	t.report = nil
	t.leaderHint.Store(nil)
	t.mu.Unlock()
	t.dissolveMu.Lock()
	defer t.dissolveMu.Unlock()
	t.dissolvedClusterID = "" // the cluster may only have been partitioned, and this node may rejoin it
}

// LeaderHint returns the ID of the leader as reported by other nodes, or "" if it is unknown.
func (t *Table) LeaderHint() string {
	if h := t.leaderHint.Load(); h != nil {
		return h.ID
	}
	return ""
}

// LeaderHintTerm returns the term of the leader that LeaderHint names, or 0 if there is none.
func (t *Table) LeaderHintTerm() uint64 {
	if h := t.leaderHint.Load(); h != nil {
		return h.Term
	}
	return 0
}

// SetLeaderHint records the leader that another node reported, or clears the hint if h is nil. It reports whether the
// hint changed.
func (t *Table) SetLeaderHint(h *probe.RaftLeader) bool {
	if h == nil {
		return t.leaderHint.Load() != nil && t.leaderHint.Swap(nil) != nil
	}
	t.Registry.SetEndpoint(h.ID, peer.Endpoint{Address: h.Address, Name: h.Name})
	old := t.leaderHint.Swap(h)
	return old == nil || *old != *h
}

// ClearLeaderHint is called when a node may no longer be the leader. It clears the leader hint if the hint names that
// node. It reports whether it cleared the hint.
func (t *Table) ClearLeaderHint(leader string) bool {
	h := t.leaderHint.Load()
	return h != nil && h.ID == leader && t.leaderHint.CompareAndSwap(h, nil)
}

// LastPong returns when a leader last responded to a ping and when that ping was sent. Both are zero if no leader has
// responded.
func (t *Table) LastPong() (at, sentAt time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lastPongAt, t.lastAnsweredPingAt
}

// SetClusterHealthFromPeer records another node's description of the cluster's health.
func (t *Table) SetClusterHealthFromPeer(name, message string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clusterHealthFromPeer = name + " reports: " + message
}

// ClusterHealthFromPeer returns the latest description of the cluster's health from another node, or "" if there is
// none. It is the only information available to a node that has not been admitted yet.
func (t *Table) ClusterHealthFromPeer() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clusterHealthFromPeer
}

// RejoinedWithNewID reports whether a disconnected node has come back without its data, that is, whether a live node
// has the same name but a different ID.
func (t *Table) RejoinedWithNewID(id, name string) bool {
	if own := t.Get(id); name == "" || id == t.Self.ID || own.IsConnected() {
		return false
	}
	return name == t.Self.Name || len(t.Select(func(other string, r *peer.NodeState) bool {
		return other != id && r.Name == name && (r.IsConnected() || !t.IsUnreachable(time.Since(r.LastProbeResponse)))
	})) > 0
}

// relayGracePeriod is how long a relayed connection does not suggest a network fault. A node may take a relay while the leader
// restarts, and tries the direct route again every five seconds.
const relayGracePeriod = 12 * time.Second

// DescribeNode returns the cluster view entry for the given node, built from what this node knows about it. The role
// defaults to Proxy, because only the Raft configuration says which nodes are members; see DescribeMembers.
func (t *Table) DescribeNode(id string) Node {
	if id == t.Self.ID {
		return t.Self.ClusterViewEntry()
	}
	s := t.View().Get(id)
	s.ID = id
	s.Role = Proxy
	s.RelayName, s.RelayIsRecent = "", false
	s.Health = Healthy
	s.Incarnation = peer.Incarnation{}
	r := t.Get(id)
	if r.Address != "" {
		s.Name = r.Name
		s.Address = r.Address
	}
	if r.IsRecentlyConnected() {
		s.Zone = r.ForwardConn.Meta.Zone
		s.Release = r.ForwardConn.Meta.ReleaseVersion
		s.Ephemeral = r.ForwardConn.Meta.Ephemeral
		s.MaxFeatureLevel = r.ForwardConn.Meta.FeatureLevel
		s.RelayName = r.ForwardConn.RelayName
		s.RelayIsRecent = s.RelayName != "" && time.Since(r.ForwardConn.RelayedSince) < relayGracePeriod
		s.NodeStatus = r.ForwardConn.NodeStatus
	} else if s.MaxFeatureLevel == 0 && r.HelloMeta != (peer.NodeMeta{}) {
		// The node has not yet described itself to any leader. If it were assumed to be persistent and the whole
		// cluster failed now, proxies would wait for it forever.
		s.Ephemeral = r.HelloMeta.Ephemeral
	}
	return s
}

// DescribeMembers returns a cluster view entry for each member of a Raft configuration, including its role.
func (t *Table) DescribeMembers(c raft.Configuration) (members []*Node) {
	for _, server := range c.Servers {
		s := t.DescribeNode(string(server.ID))
		s.Role = NonVoter
		if server.Suffrage == raft.Voter {
			s.Role = Voter
		}
		members = append(members, &s)
	}
	return members
}

// DescribeProxy returns the cluster view entry for a proxy that is connected to this node.
func (t *Table) DescribeProxy(id string) *Node {
	s := t.DescribeNode(id)
	s.Incarnation = t.Get(id).Incarnation
	s.Incarnation.LastIndex = 0 // differs between hellos and pings, and peers do not compare it
	return &s
}

// NameOf returns the name of a node, or its ID if the name is unknown.
func (t *Table) NameOf(id string) string {
	if id == t.Self.ID {
		return t.Self.Name
	}
	return cmp.Or(t.Get(id).Name, id)
}

// TransferTarget returns the best target for a leadership transfer, which is the healthy voter with the most
// recent contact. It returns "" if there is none.
//
// If it is given no target, hashicorp/raft chooses by log position alone. It might then pick a voter that is
// down, is still replaying its log, or has just handed over because of its disk.
func (t *Table) TransferTarget(c raft.Configuration) (best raft.ServerID) {
	shortest := t.unreachableTimeout
	view := t.View()
	for _, s := range c.Servers {
		r := t.Get(string(s.ID))
		if s.Suffrage == raft.Voter && string(s.ID) != t.Self.ID && !r.ForwardConn.Leaving && r.SinceLastContact() <= shortest &&
			!r.ForwardConn.LogPosition.Replaying && view.HealthOf(string(s.ID)) == Healthy &&
			(view == nil || !alarm.Contains(view.Get(string(s.ID)).Alarms, alarm.DiskSlow)) {
			best, shortest = s.ID, r.SinceLastContact()
		}
	}
	return best
}

// WithoutReachableNodes removes from addresses those of the cluster's reachable nodes, and returns the result.
func (t *Table) WithoutReachableNodes(addresses []string) []string {
	reachable := t.ReachableAddresses()
	return slices.DeleteFunc(addresses, func(a string) bool { return reachable[a] })
}

// ReachableAddresses returns the set of addresses that the cluster's reachable nodes advertise.
//
// In a large cluster, every proxy in the view counts as reachable. Their contact times are briefly unknown after a
// failover, and probing them all would add to the load. A proxy that is really gone leaves the view within seconds.
// In such a cluster, proxies also treat all members as reachable, and leave it to the other members to look for a
// missing one.
func (t *Table) ReachableAddresses() map[string]bool {
	v := t.View()
	reachable := map[string]bool{}
	if v == nil {
		return reachable
	}
	isMember := v.HasMember(t.Self.ID)
	for _, s := range v.Nodes {
		if v.IsLarge() && (s.Role == Proxy || !isMember) || !t.IsUnreachable(t.SinceContact(*s, v.LeaderID == t.Self.ID)) {
			reachable[s.Address] = true
		}
	}
	return reachable
}

// Members returns the names and addresses of the cluster's members, including this node. Without a view, it returns
// all known nodes.
func (t *Table) Members() map[string]peer.Endpoint {
	endpoints := map[string]peer.Endpoint{}
	view, members := t.ViewAndMembers()
	for id, r := range t.statesOf(members, view == nil) {
		endpoints[id] = r.Endpoint
	}
	return endpoints
}

// statesOf returns the states of the given nodes, or of all known nodes if all is true. It omits nodes without an
// address.
func (t *Table) statesOf(nodes []*Node, all bool) map[string]peer.NodeState {
	if all {
		return t.Select(func(_ string, r *peer.NodeState) bool { return r.Address != "" })
	}
	states := map[string]peer.NodeState{}
	for _, s := range nodes {
		if r := t.Get(s.ID); r.Address != "" {
			states[s.ID] = r
		}
	}
	return states
}

// MemberAddresses returns the addresses of the other members.
func (t *Table) MemberAddresses() (addresses []string) {
	for id, e := range t.Members() {
		if id != t.Self.ID {
			addresses = append(addresses, e.Address)
		}
	}
	return addresses
}

// Addresses returns the last known addresses of all nodes, including former members.
func (t *Table) Addresses() (addresses []string) {
	for _, r := range t.All() {
		if r.Address != "" {
			addresses = append(addresses, r.Address)
		}
	}
	return addresses
}

// AddressesByID returns the last known address of every node, or "" if it has none. It includes the proxies that this
// node does not track and knows only from the view.
func (t *Table) AddressesByID() map[string]string {
	addresses := map[string]string{}
	if v := t.View(); v != nil {
		for _, s := range v.Nodes {
			addresses[s.ID] = s.Address
		}
	}
	for id, r := range t.All() {
		addresses[id] = cmp.Or(r.Address, addresses[id])
	}
	return addresses
}
