package peer

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// Endpoint is the name and address of a node.
type Endpoint struct {
	Address string `json:"address"` // host:port of its peer port
	Name    string `json:"name"`    // human-readable label, not an identity
}

// PersistedPeer is the information about another node that survives a restart.
type PersistedPeer struct {
	Endpoint
	Incarnation Incarnation `json:"incarnation,omitzero"` // latest known progress, for rollback detection
}

// State is what this node knows about another node. Unknown fields are zero.
type State struct {
	PersistedPeer
	LastContact       time.Time   // when Raft or the Raft leader last knew it to be alive
	LastProbe         time.Time   // its last probe response while this node had no Raft leader
	Conn              ForwardConn // the connection over which it forwards requests to this node
	LeaderConnectedAt time.Time   // when the Raft leader last reported a connection to it
	BlockedSince      time.Time   // since when dials have failed although it is alive; zero if they succeed
}

// ForwardConn describes a node's forwarding connection to this node. Every node keeps such a connection to the Raft
// leader and pings over it, so a new leader has this information within one ping interval.
type ForwardConn struct {
	Meta     NodeMeta  // the node's configuration
	Open     int       // number of open connections
	Since    time.Time // when the node connected or reconnected
	LastPing time.Time // when it last pinged or connected
	Leaving  bool      // it has announced that it is leaving the cluster
	Log      LogPosition
	Via      string // name of the node that relayed its last ping; empty if direct
	NodeStatus

	instance string // identifies the process
}

// NodeStatus is the status that a node reports about itself, for other nodes to show to an operator.
type NodeStatus struct {
	Stopped  bool               `json:"stopped,omitempty"`            // it shut down gracefully; cleared by a new process
	DataLost bool               `json:"data_lost,omitempty"`          // its data directory was deleted while it was running
	Failure  string             `json:"failure,omitempty"`            // why it had to stop
	Alarm    string             `json:"alarm,omitempty"`              // what an operator must fix on that node
	Warning  string             `json:"warning,omitempty"`            // what an operator will soon have to fix on that node
	Blocked  string             `json:"blocked,omitempty"`            // addresses of members that it cannot dial; see Registry.BlockedAddresses
	Conflict ConflictingCluster `json:"conflicting_cluster,omitzero"` // another cluster that grants the same locks (split brain)
}

// ConflictingCluster describes another cluster by one of its nodes and its number of members.
type ConflictingCluster struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Size    int    `json:"size"`
}

type LogPosition struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`

	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"` // bytes received of an incoming snapshot; 0 if there is none

	Applied   uint64 `json:"applied"`             // index up to which the state machine has applied the log
	Replaying bool   `json:"replaying,omitempty"` // it is still applying the log with which it started
}

// connectedTTL is how long a connection counts as alive without a ping, and how long the Raft leader's list of
// connected nodes stays valid. Nodes ping once a second and whenever their state changes.
const connectedTTL = 1500 * time.Millisecond

// IsConnected reports whether a process of the node is currently alive, that is, connected to this node or to the
// Raft leader.
func (r *State) IsConnected() bool {
	return r.Conn.Open > 0 && time.Since(r.Conn.LastPing) < connectedTTL || time.Since(r.LeaderConnectedAt) < connectedTTL
}

// disconnectedTTL is how long the connection details of a disconnected node are retained.
const disconnectedTTL = 30 * time.Second

// IsRecentlyConnected reports whether the node is connected to this one or has pinged within disconnectedTTL.
func (r *State) IsRecentlyConnected() bool {
	return r.Conn.Open > 0 || time.Since(r.Conn.LastPing) < disconnectedTTL
}

// SinceLastContact returns the time since the last contact, or about 292 years if there was none.
func (r *State) SinceLastContact() time.Duration { return time.Since(r.LastContact) }

// Registry holds the [State] of every known node by ID. Because it resolves addresses, a Raft configuration can
// identify nodes by ID alone. All methods are safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	entries map[string]*registryEntry
}

// registryEntry is a State plus the fields that are private to the Mux.
type registryEntry struct {
	State
	rolledBack   string                     // instance that was found to be rolled back; it stays rejected
	conns        map[*activityConn]struct{} // accepted connections of all kinds
	reverseConns chan *reverseConn          // delivers its reverse connections; created on first use
}

// NewRegistry returns a registry that contains the peers persisted by an earlier process.
func NewRegistry(known map[string]PersistedPeer) *Registry {
	reg := &Registry{entries: make(map[string]*registryEntry, len(known))}
	for id, k := range known {
		reg.entries[id] = &registryEntry{State: State{PersistedPeer: k}, conns: map[*activityConn]struct{}{}}
	}
	return reg
}

// entryLocked returns the entry for a node, creating it if necessary. If the registry is full, the new entry is
// returned but not stored. reg.mu must be held.
func (reg *Registry) entryLocked(id string) *registryEntry {
	r := reg.entries[id]
	if r == nil {
		r = &registryEntry{conns: map[*activityConn]struct{}{}}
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

// currentState returns the State, omitting a connection that closed long ago. The node may since have restarted and
// connected to another Raft leader.
func (r *registryEntry) currentState() State {
	state := r.State
	if !state.IsRecentlyConnected() {
		state.Conn = ForwardConn{}
	}
	return state
}

// Get returns the state of a node, or the zero State if the node is unknown.
func (reg *Registry) Get(id string) State {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entries[id]; r != nil {
		return r.currentState()
	}
	return State{}
}

// All returns a copy of the state of every node.
func (reg *Registry) All() map[string]State {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	states := make(map[string]State, len(reg.entries))
	for id, r := range reg.entries {
		states[id] = r.currentState()
	}
	return states
}

// Remove removes a node, unless it is connected to this one.
func (reg *Registry) Remove(id string) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entries[id]; r != nil && len(r.conns) == 0 && r.Conn.Open == 0 {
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

// RecordProbe records that a node responded to a probe that was sent at the given time, while this node had no Raft
// leader. The node may be following any leader, or none.
func (reg *Registry) RecordProbe(id string, at time.Time) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if r := reg.entryLocked(id); at.After(r.LastProbe) {
		r.LastProbe = at
	}
}

// RecordConnect records that a node has opened a forwarding connection to this node.
func (reg *Registry) RecordConnect(h Hello) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	c := &reg.entryLocked(h.NodeID).Conn
	if c.instance != h.Incarnation.Instance {
		*c = ForwardConn{instance: h.Incarnation.Instance}
	}
	if c.Open == 0 {
		c.Since = time.Now()
	}
	c.Meta, c.LastPing = h.Meta, time.Now()
	c.Open++
}

// RecordDisconnect records that a forwarding connection has closed.
func (reg *Registry) RecordDisconnect(h Hello) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if c := &reg.entryLocked(h.NodeID).Conn; c.instance == h.Incarnation.Instance && c.Open > 0 {
		c.Open--
	}
}

// CountConnected returns the number of nodes that have a forwarding connection to this node.
func (reg *Registry) CountConnected() (n int) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, r := range reg.entries {
		if r.Conn.Open > 0 {
			n++
		}
	}
	return n
}

// RecordPing records the state that a node sent in a ping.
func (reg *Registry) RecordPing(h Hello, leaving bool, log LogPosition, status NodeStatus) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if c := &reg.entryLocked(h.NodeID).Conn; c.instance == h.Incarnation.Instance {
		c.LastPing, c.Via, c.Leaving, c.Log, c.NodeStatus = time.Now(), h.Via, leaving, log, status
	}
}

// SetConnectedToLeader records which nodes the Raft leader currently reports as connected to it.
func (reg *Registry) SetConnectedToLeader(ids ...string) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, r := range reg.entries {
		r.LeaderConnectedAt = time.Time{}
	}
	for _, id := range ids {
		reg.entryLocked(id).LeaderConnectedAt = time.Now()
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

// recordDial records whether an attempt to dial a node succeeded.
func (reg *Registry) recordDial(id string, connected bool) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	switch r := reg.entryLocked(id); {
	case connected || !r.IsConnected():
		r.BlockedSince = time.Time{}
	case r.BlockedSince.IsZero():
		r.BlockedSince = time.Now()
	}
}

// BlockedAddresses returns the space-separated addresses of the nodes that are alive but do not accept new
// connections from this node. [Mux.OfferReverseConns] detects them.
func (reg *Registry) BlockedAddresses() string {
	var addresses []string
	for _, r := range reg.All() {
		if !r.BlockedSince.IsZero() && r.IsConnected() && time.Since(r.BlockedSince) >= blockedTimeout {
			addresses = append(addresses, r.Address)
		}
	}
	slices.Sort(addresses)
	return strings.Join(addresses, " ")
}
