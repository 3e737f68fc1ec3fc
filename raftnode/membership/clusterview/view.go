package clusterview

import (
	"cmp"
	"encoding/json"
	"hash/fnv"
	"reflect"
	"slices"

	"github.com/sidelock/sidelock/raftnode/membership/autopilot"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// Role is a node's role in the cluster.
type Role string

// The roles.
const (
	Voter    Role = "voter"
	NonVoter Role = "non-voter" // replicates the log and can be promoted
	Proxy    Role = "proxy"     // has no replica
)

// HealthStatus is the leader's assessment of a member. Other components use this assessment instead of judging a
// member's health themselves.
type HealthStatus string

// The health statuses.
const (
	Healthy     HealthStatus = ""            // replicating normally, or a proxy
	Unreachable HealthStatus = "unreachable" // the leader has no direct contact with it
	Lagging     HealthStatus = "lagging"     // reachable, but has not received or applied recent entries
)

// ClusterView is the cluster as seen by its leader, covering both members and proxies. The leader sends it in its
// responses to pings, first in full and then as a [ViewDelta], so every node has a copy. GET /v1/cluster shows it.
//
// A published view and its nodes are immutable, which lets consecutive views share the nodes that did not change.
type ClusterView struct {
	ClusterID    string           `json:"cluster_id"`
	Term         uint64           `json:"term"`
	ConfigIndex  uint64           `json:"config_index"` // index of the Raft configuration
	LeaderID     string           `json:"leader_id"`
	MinTTL       int64            `json:"min_ttl,omitempty"`       // shortest TTL that the leader's timing allows, in nanoseconds
	FeatureLevel uint32           `json:"feature_level"`           // the cluster's feature level
	LimitReached string           `json:"limit_reached,omitempty"` // the limit that is causing new leases to be rejected, or ""
	Nodes        []*Node          `json:"nodes,omitempty"`         // sorted by ID
	UptimeEpoch  peer.UptimeEpoch `json:"uptime_epoch"`

	// ListsSecrets is false if the leader's release does not pass on [peer.NodeStatus.SecretFingerprints].
	ListsSecrets bool `json:"lists_secrets,omitempty"`

	Upgrade autopilot.FeatureLevelUpgrade `json:"upgrade,omitzero"` // progress toward the next feature level

	ReplacedClusterIDs []string `json:"replaced_cluster_ids,omitempty"` // clusters that this one has replaced through recovery, newest first
	Version            uint64   `json:"version"`                        // hash of the content, set by SortAndSetVersion
}

// Node describes one node in the cluster view.
type Node struct {
	ID              string `json:"id"`
	Name            string `json:"name"`
	Address         string `json:"address"`
	Role            Role   `json:"role"`
	Zone            string `json:"zone,omitempty"`
	Release         string `json:"release,omitempty"`
	Ephemeral       bool   `json:"ephemeral,omitempty"`
	MaxFeatureLevel uint32 `json:"max_feature_level"`         // the highest feature level that it supports
	RelayName       string `json:"relay_name,omitempty"`      // name of the member that relays it to the leader; "" if direct
	RelayIsRecent   bool   `json:"relay_is_recent,omitempty"` // see relayGracePeriod

	Health    HealthStatus `json:"health,omitempty"`
	FlapCount int          `json:"flap_count,omitempty"` // how often it recently became unreachable; 0 unless that was frequent
	peer.NodeStatus

	// Incarnation identifies the process of a proxy, so that the next leader recognizes it. It is zero for a member,
	// whose incarnation changes with every commit and is sent in each full ping response instead.
	Incarnation peer.Incarnation `json:"incarnation,omitzero"`
}

// SmallClusterSize is the largest number of nodes at which every node may track and probe every other one. That costs
// quadratic effort in total, so the proxies of a larger cluster concern themselves only with the members.
const SmallClusterSize = 32

// IsLarge reports whether the cluster has more than SmallClusterSize nodes. It returns false if v is nil.
func (v *ClusterView) IsLarge() bool { return v != nil && len(v.Nodes) > SmallClusterSize }

// Get returns the node with the given ID. It returns the zero Node if there is no such node or v is nil.
func (v *ClusterView) Get(id string) Node {
	if v != nil {
		if i, found := slices.BinarySearchFunc(v.Nodes, id, func(s *Node, id string) int { return cmp.Compare(s.ID, id) }); found {
			return *v.Nodes[i]
		}
	}
	return Node{}
}

// HealthOf returns a node's health status. If v is nil, every node is Healthy.
func (v *ClusterView) HealthOf(id string) HealthStatus { return v.Get(id).Health }

// HasMember reports whether Raft's configuration lists a node.
func (v *ClusterView) HasMember(id string) bool {
	role := v.Get(id).Role
	return role == Voter || role == NonVoter
}

// AreMembersEphemeral reports whether no member has a persistent disk.
func (v *ClusterView) AreMembersEphemeral() bool {
	return !slices.ContainsFunc(v.Nodes, func(s *Node) bool { return s.Role != Proxy && !s.Ephemeral })
}

// SortAndSetVersion sorts the nodes and sets the version. Do not change the view afterwards.
func (v *ClusterView) SortAndSetVersion() {
	slices.SortFunc(v.Nodes, compareNodeIDs)
	v.Version = 0
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(v) // never fails: the view has only strings and numbers
	v.Version = h.Sum64()
}

func compareNodeIDs(a, b *Node) int { return cmp.Compare(a.ID, b.ID) }

// ViewDelta turns one cluster view into another. Its size depends on what has changed, not on the number of nodes.
type ViewDelta struct {
	// BaseVersion is the version of the view to which the delta applies. If it is 0, the delta contains the whole view
	// and applies to any.
	BaseVersion uint64   `json:"base_version,omitempty"`
	RemovedIDs  []string `json:"removed_ids,omitempty"`
	// ClusterView is the new view, except that Nodes lists only the nodes that were added or changed.
	ClusterView
}

// DeltaFrom returns the delta that turns base into v. If base is nil, the delta contains the whole view.
func (v *ClusterView) DeltaFrom(base *ClusterView) *ViewDelta {
	d := &ViewDelta{ClusterView: *v}
	if base == nil {
		return d
	}
	d.BaseVersion = base.Version
	d.Nodes = nil
	for _, s := range v.Nodes {
		if i, found := slices.BinarySearchFunc(base.Nodes, s, compareNodeIDs); !found || !reflect.DeepEqual(base.Nodes[i], s) {
			d.Nodes = append(d.Nodes, s)
		}
	}
	for _, s := range base.Nodes {
		if _, found := slices.BinarySearchFunc(v.Nodes, s, compareNodeIDs); !found {
			d.RemovedIDs = append(d.RemovedIDs, s.ID)
		}
	}
	return d
}

// Apply returns the view that results from applying d to base, which may be nil and is not modified. It returns nil if
// d is malformed or was computed for a different view. The caller then keeps its view, and because every ping names
// that view's version, the leader's next response brings a delta that fits.
func (d *ViewDelta) Apply(base *ClusterView) *ClusterView {
	v := d.ClusterView
	switch {
	case slices.Contains(d.Nodes, nil) || !slices.IsSortedFunc(d.Nodes, compareNodeIDs):
		return nil
	case d.BaseVersion == 0:
		return &v
	case base == nil || base.Version != d.BaseVersion:
		return nil
	}
	v.Nodes = append(make([]*Node, 0, len(base.Nodes)+len(d.Nodes)), base.Nodes...)
	for _, id := range d.RemovedIDs {
		if i, found := slices.BinarySearchFunc(v.Nodes, &Node{ID: id}, compareNodeIDs); found {
			v.Nodes = slices.Delete(v.Nodes, i, i+1)
		}
	}
	for _, s := range d.Nodes {
		if i, found := slices.BinarySearchFunc(v.Nodes, s, compareNodeIDs); found {
			v.Nodes[i] = s
		} else {
			v.Nodes = slices.Insert(v.Nodes, i, s)
		}
	}
	if base.ListsSecrets && !v.ListsSecrets { // this leader's deltas would never update them
		for i, s := range v.Nodes {
			v.Nodes[i] = new(*s)
			v.Nodes[i].SecretFingerprints = nil
		}
	}
	return &v
}

// maxViewHistory is the number of earlier views that a member keeps. The leader publishes about two views per second at
// most, so the history covers the time that proxies need to reconnect after a failover.
const maxViewHistory = 32

// EarlierView returns the recent view with the given version, or nil if this node does not have it. All members keep
// recent views, so that a new leader can send deltas to nodes whose view came from its predecessor.
func (t *Table) EarlierView(version uint64) *ClusterView {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(t.viewHistory, func(v *ClusterView) bool { return v.Version == version }); i >= 0 {
		return t.viewHistory[i]
	}
	return nil
}
