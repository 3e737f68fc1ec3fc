package peers

import (
	"cmp"
	"encoding/json"
	"hash/fnv"
	"slices"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/autopilot"
)

// Role is what a sidecar does in the group.
type Role string

// The roles.
const (
	Voter Role = "voter"
	Spare Role = "spare" // replicates, and can become a voter
	Agent Role = "agent" // has no replica
)

// Verdict says whether a member does its work, as the Raft leader judges it. Every other part reads it here.
type Verdict string

// The verdicts.
const (
	Well   Verdict = ""       // it does, or it is an agent
	Silent Verdict = "silent" // the leader does not hear from it directly
	Behind Verdict = "behind" // the leader does, but it has not received or applied recent entries
)

// View is the group as seen by its Raft leader: all sidecars, members and agents. The leader sends
// it with its answers to pings, so every sidecar has it. GET /v1/cluster shows it.
type View struct {
	Cluster string    `json:"cluster"`
	Term    uint64    `json:"term"`
	Index   uint64    `json:"index"` // of Raft's configuration
	Leader  string    `json:"leader"`
	MinTTL  int64     `json:"min_ttl,omitempty"` // that the timing of the Raft leader allows, in nanoseconds
	Level   uint32    `json:"level"`             // the group's feature level
	Full    string    `json:"full,omitempty"`    // the limit of the group at which new leases are refused; "" if there is room
	Nodes   []Sidecar `json:"nodes"`
	Run     peer.Run  `json:"run"`

	Upgrade autopilot.Upgrade `json:"upgrade,omitzero"` // a new Raft leader goes on from there

	Replaced []string `json:"replaced,omitempty"` // clusters that this one has replaced by recoveries, newest first
	Version  uint64   `json:"version"`            // identifies the content; Seal sets it
}

// Sidecar is one sidecar of a view.
type Sidecar struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Address   string `json:"address"`
	Role      Role   `json:"role"`
	Zone      string `json:"zone,omitempty"`
	Release   string `json:"release,omitempty"`
	Ephemeral bool   `json:"ephemeral,omitempty"`
	Level     uint32 `json:"level"`         // the highest feature level that it knows
	Via       string `json:"via,omitempty"` // name of the member through which it reaches the Raft leader; "": directly

	Verdict Verdict `json:"verdict,omitempty"`
	Losses  int     `json:"losses,omitempty"` // how often the leader has lost it lately; 0: seldom
	peer.Condition
}

// Get returns a sidecar; the zero Sidecar if the view has none with this ID, or if there is no view.
func (v *View) Get(id string) Sidecar {
	if v != nil {
		for _, s := range v.Nodes {
			if s.ID == id {
				return s
			}
		}
	}
	return Sidecar{}
}

// Judge returns the verdict about a sidecar. Without a view, all are well.
func (v *View) Judge(id string) Verdict { return v.Get(id).Verdict }

// HasMember reports whether Raft's configuration lists a node.
func (v *View) HasMember(id string) bool {
	role := v.Get(id).Role
	return role == Voter || role == Spare
}

// AreMembersEphemeral reports whether no member has a disk that outlives it.
func (v *View) AreMembersEphemeral() bool {
	return !slices.ContainsFunc(v.Nodes, func(s Sidecar) bool { return s.Role != Agent && !s.Ephemeral })
}

// Seal sorts the nodes and sets the version. Do not change the view afterwards.
func (v *View) Seal() {
	slices.SortFunc(v.Nodes, func(a, b Sidecar) int { return cmp.Compare(a.ID, b.ID) })
	v.Version = 0
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(v) // never fails: the view has only strings and numbers
	v.Version = h.Sum64()
}
