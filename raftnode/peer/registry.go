package peer

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
)

const (
	// MaxRegistrySize is the maximum number of nodes in a Registry.
	MaxRegistrySize = 4096

	// undialableReportDelay is how long dials to a live node must keep failing before Registry.UndialableLiveAddresses
	// reports its address. The delay is longer than it takes to notice that a node has exited, so that such a node is
	// not mistaken for one behind a firewall.
	undialableReportDelay = 5 * time.Second
)

// Endpoint is the name and last known address of a node. Both can change; only the node ID identifies a node.
type Endpoint struct {
	Address string `json:"address"` // host:port of its peer port
	Name    string `json:"name"`    // human-readable label, not an identity
}

// PersistedPeer is the information about another node that survives a restart.
type PersistedPeer struct {
	Endpoint
	Incarnation Incarnation `json:"incarnation,omitzero"` // last known incarnation, for rollback detection
}

// NodeState is what this node knows about another node. Unknown fields are zero.
type NodeState struct {
	PersistedPeer
	HelloMeta         NodeMeta    // its configuration, from its last hello on any kind of connection
	LastContact       time.Time   // when Raft or the Raft leader last knew the node to be alive
	LastProbeResponse time.Time   // when it last responded to a probe, while this node had no Raft leader
	ForwardConn       ForwardConn // the connection over which it forwards requests to this node
	ListedByLeaderAt  time.Time   // when the Raft leader last listed it as connected
	DialsFailingSince time.Time   // when dials to it began to fail although it is alive; zero if they succeed
}

// ForwardConn describes the connection over which another node forwards requests to this node, along with the state
// that the other node reported in its last ping. Every node keeps such a connection to the Raft leader, so a new
// leader has this information within one ping interval.
type ForwardConn struct {
	Meta         NodeMeta  // the node's configuration
	OpenConns    int       // number of open connections
	ConnectedAt  time.Time // when the node connected or reconnected
	LastPing     time.Time // when it last pinged or connected
	LogPosition  LogPosition
	RelayName    string    // name of the node that relayed its last ping; empty if direct
	RelayedSince time.Time // when RelayName ceased to be empty
	NodeStatus

	instanceID string // identifies the process
}

// NodeStatus is the status that a node reports about itself, for the Raft leader and for operators.
type NodeStatus struct {
	// Leaving means that the node is giving up its membership, or has done so. Only a restart clears it.
	Leaving bool `json:"leaving,omitempty"`
	// StoppedGracefully means that the node has shut down gracefully. It is cleared when a new process of the node
	// starts.
	StoppedGracefully bool `json:"stopped_gracefully,omitempty"`
	// DataDirDeleted means that the node's data directory was deleted while the node was running.
	DataDirDeleted bool `json:"data_dir_deleted,omitempty"`
	// FatalError describes the error that forced the node to stop.
	FatalError string `json:"fatal_error,omitempty"`
	// Alarms lists the node's lasting problems. The slice is shared and must not be modified.
	Alarms []alarm.Alarm `json:"alarms,omitempty"`
	// UndialableLiveAddresses lists the addresses of live members that the node cannot dial. See
	// Registry.UndialableLiveAddresses.
	UndialableLiveAddresses string `json:"undialable_live_addresses,omitempty"`
	// ConflictingCluster describes another cluster that grants the same locks (split brain), if the node has found one.
	ConflictingCluster ConflictingCluster `json:"conflicting_cluster,omitzero"`
	// SecretFingerprints is the result of Security.SecretFingerprints. The slice is shared and must not be modified.
	SecretFingerprints []string `json:"secret_fingerprints,omitempty"`
}

// ConflictingCluster describes the other cluster in a split brain. It holds that cluster's ID, the name and address
// of one of its nodes, and its number of members.
type ConflictingCluster struct {
	ClusterID   string `json:"cluster_id"`
	NodeName    string `json:"node_name"`
	Address     string `json:"address"`
	MemberCount int    `json:"member_count"`
}

// LogPosition describes how much of the Raft log a node has received and applied.
type LogPosition struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`

	SnapshotBytesReceived int64 `json:"snapshot_bytes_received,omitempty"` // bytes received of an incoming snapshot; 0 if there is none

	AppliedIndex uint64 `json:"applied_index"`       // index up to which the state machine has applied the log
	Replaying    bool   `json:"replaying,omitempty"` // the node is still applying its log after a restart
}

// IsConnected reports whether a process of the node is currently alive, that is, connected to this node or to the
// Raft leader.
func (s *NodeState) IsConnected() bool {
	return s.ForwardConn.OpenConns > 0 && time.Since(s.ForwardConn.LastPing) < liveness.ContactTTL ||
		time.Since(s.ListedByLeaderAt) < liveness.ContactTTL
}

// disconnectedNodeRetention is how long the connection details of a disconnected node are retained.
const disconnectedNodeRetention = 30 * time.Second

// IsRecentlyConnected reports whether the node is connected to this one or has pinged within disconnectedNodeRetention.
func (s *NodeState) IsRecentlyConnected() bool {
	return s.ForwardConn.OpenConns > 0 || time.Since(s.ForwardConn.LastPing) < disconnectedNodeRetention
}

// SinceLastContact returns the time since the last contact, or about 292 years if there was none.
func (s *NodeState) SinceLastContact() time.Duration { return time.Since(s.LastContact) }

// Registry holds the [NodeState] of every known node by ID. Because it resolves addresses, a Raft configuration can
// identify nodes by ID alone. All methods are safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	entries map[string]*registryEntry
}

// registryEntry is a [NodeState] plus the fields that are private to the Mux.
type registryEntry struct {
	NodeState
	rolledBackInstanceID string                         // the process whose data was rolled back; it stays rejected
	duplicateSeenAt      time.Time                      // when a second process first appeared beside the current one
	conns                map[*idleTrackingConn]struct{} // accepted connections of all kinds
	dialedConns          map[*dialedConn]uint64         // with the boot count of the remote process; created lazily
	reverseConns         chan *reverseConn              // reverse connections that the node offers; created lazily
}

// NewRegistry returns a registry that contains the peers persisted by an earlier process.
func NewRegistry(known map[string]PersistedPeer) *Registry {
	reg := &Registry{entries: make(map[string]*registryEntry, len(known))}
	for id, k := range known {
		reg.entries[id] = &registryEntry{
			NodeState: NodeState{PersistedPeer: k},
			conns:     map[*idleTrackingConn]struct{}{},
		}
	}
	return reg
}

// entryLocked returns the entry for a node, creating it if necessary. If the registry is full, the new entry is
// returned but not stored. reg.mu must be held.
func (reg *Registry) entryLocked(id string) *registryEntry {
	r := reg.entries[id]
	if r == nil {
		r = &registryEntry{conns: map[*idleTrackingConn]struct{}{}}
		if len(reg.entries) < MaxRegistrySize {
			reg.entries[id] = r
		}
	}
	return r
}

// SetEndpoint records the address and name of a node and reports whether anything changed. An empty address or name
// leaves the existing one in place. New nodes are ignored once the registry has MaxRegistrySize entries, so call
// Remove for nodes that have left.
func (reg *Registry) SetEndpoint(id string, e Endpoint) bool {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	old := reg.entries[id]
	if old != nil && e.Address == "" {
		e.Address = old.Address
	}
	if old != nil && e.Name == "" {
		e.Name = old.Name
	}
	if id == "" || e.Address == "" || old != nil && e == old.Endpoint || old == nil && len(reg.entries) >= MaxRegistrySize {
		return false
	}
	reg.entryLocked(id).Endpoint = e
	return true
}

// currentState returns a copy of the entry's state. It includes the details of the forwarding connection only if the
// connection is open or was used within disconnectedNodeRetention. Older details may be wrong, because the node may
// since have restarted and connected to another Raft leader.
func (r *registryEntry) currentState() NodeState {
	state := r.NodeState
	if !state.IsRecentlyConnected() {
		state.ForwardConn = ForwardConn{}
	}
	return state
}

// Get returns the state of a node, or the zero value if the node is unknown.
func (reg *Registry) Get(id string) NodeState {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entries[id]; r != nil {
		return r.currentState()
	}
	return NodeState{}
}

// All returns a copy of the state of every node.
func (reg *Registry) All() map[string]NodeState {
	return reg.Select(func(string, *NodeState) bool { return true })
}

// Select returns a copy of the state of every node for which match returns true. match runs with the registry locked,
// and must neither call its methods nor retain the state.
func (reg *Registry) Select(match func(id string, r *NodeState) bool) map[string]NodeState {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	states := map[string]NodeState{}
	var state NodeState
	for id, r := range reg.entries {
		if state = r.currentState(); match(id, &state) {
			states[id] = state
		}
	}
	return states
}

// Remove removes a node, unless it is connected to this one.
func (reg *Registry) Remove(id string) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entries[id]; r != nil && len(r.conns) == 0 && r.ForwardConn.OpenConns == 0 {
		delete(reg.entries, id)
	}
}

// RecordContact records that a node was alive at the given time, according to Raft or the Raft leader.
func (reg *Registry) RecordContact(id string, at time.Time) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entryLocked(id); at.After(r.LastContact) {
		r.LastContact = at
	}
}

// RecordProbeResponse records that a node responded to a probe that was sent at the given time. Such probes are sent
// while this node has no Raft leader. A response shows that the other node is alive, but not whether it has a leader.
func (reg *Registry) RecordProbeResponse(id string, at time.Time) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entryLocked(id); at.After(r.LastProbeResponse) {
		r.LastProbeResponse = at
	}
}

// RecordHelloMeta records the configuration that a node has sent in a verified hello.
func (reg *Registry) RecordHelloMeta(h Hello) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.entryLocked(h.NodeID).HelloMeta = h.Meta
}

// RecordForwardConnOpened records that a node has opened a forwarding connection to this node.
func (reg *Registry) RecordForwardConnOpened(h Hello) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	c := &reg.entryLocked(h.NodeID).ForwardConn
	if c.instanceID != h.Incarnation.InstanceID {
		*c = ForwardConn{instanceID: h.Incarnation.InstanceID}
	}
	if c.OpenConns == 0 {
		c.ConnectedAt = time.Now()
	}
	c.Meta = h.Meta
	c.LastPing = time.Now()
	c.OpenConns++
}

// RecordForwardConnClosed records that a forwarding connection has closed.
func (reg *Registry) RecordForwardConnClosed(h Hello) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if c := &reg.entryLocked(h.NodeID).ForwardConn; c.instanceID == h.Incarnation.InstanceID && c.OpenConns > 0 {
		c.OpenConns--
	}
}

// CountForwardingNodes returns the number of nodes that have a forwarding connection to this node.
func (reg *Registry) CountForwardingNodes() (n int) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, r := range reg.entries {
		if r.ForwardConn.OpenConns > 0 {
			n++
		}
	}
	return n
}

// RecordPing records the state that a node sent in a ping.
func (reg *Registry) RecordPing(h Hello, log LogPosition, status NodeStatus) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if c := &reg.entryLocked(h.NodeID).ForwardConn; c.instanceID == h.Incarnation.InstanceID {
		c.LastPing = time.Now()
		if c.RelayName == "" && h.RelayName != "" {
			c.RelayedSince = c.LastPing
		}
		c.RelayName = h.RelayName
		c.LogPosition = log
		c.NodeStatus = status
	}
}

// SetConnectedToLeader records which nodes the Raft leader currently reports as connected to it.
func (reg *Registry) SetConnectedToLeader(ids ...string) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, r := range reg.entries {
		r.ListedByLeaderAt = time.Time{}
	}
	for _, id := range ids {
		reg.entryLocked(id).ListedByLeaderAt = time.Now()
	}
}

// reverseConns returns the channel that delivers the reverse connections offered by a node.
func (reg *Registry) reverseConns(id string) chan *reverseConn {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	r := reg.entryLocked(id)
	if r.reverseConns == nil {
		r.reverseConns = make(chan *reverseConn)
	}
	return r.reverseConns
}

// recordDialResult records whether an attempt to dial a node succeeded.
func (reg *Registry) recordDialResult(id string, connected bool) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	switch r := reg.entryLocked(id); {
	case connected || !r.IsConnected():
		r.DialsFailingSince = time.Time{}
	case r.DialsFailingSince.IsZero():
		r.DialsFailingSince = time.Now()
	}
}

// UndialableLiveAddresses returns the space-separated addresses of the nodes that are alive but do not accept new
// connections from this node. [Mux.OfferReverseConns] detects them.
func (reg *Registry) UndialableLiveAddresses() string {
	var addresses []string
	for _, r := range reg.Select(func(_ string, r *NodeState) bool {
		return !r.DialsFailingSince.IsZero() && r.IsConnected() && time.Since(r.DialsFailingSince) >= undialableReportDelay
	}) {
		addresses = append(addresses, r.Address)
	}
	slices.Sort(addresses)
	return strings.Join(addresses, " ")
}
