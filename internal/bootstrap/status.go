package bootstrap

import "fmt"

// ProtocolVersion is the version of the bootstrap protocol. Nodes with different versions do not bootstrap a cluster
// together. Version 2 added JoinOnly and Incomplete to Status.
const ProtocolVersion = 2

// Phase is a node's progress in the bootstrap protocol.
type Phase string

// A node that bootstraps a cluster goes through Fresh, Writing, Promised and Joined. A node that joins an existing
// cluster goes through Fresh, Joining and Joined. Writing is the brief phase in which a node persists its promise and
// counts as neither fresh nor promised. In Joining, the node has discovered a cluster and is requesting admission.
const (
	Fresh    Phase = "fresh"
	Writing  Phase = "writing"
	Promised Phase = "promised"
	Joining  Phase = "joining"
	Joined   Phase = "joined"
)

// NodeInfo is the name and the last known address of a member. Neither identifies it.
type NodeInfo struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// Status is the bootstrap state of a node. It is sent in both probes and probe responses.
type Status struct {
	Protocol   int      `json:"protocol"`
	ID         string   `json:"id"`
	Instance   string   `json:"instance"` // random per process; detects a copied data directory
	Name       string   `json:"name"`
	Address    string   `json:"address"`                  // advertised host:port
	DialedAddr string   `json:"dialed_address,omitempty"` // in a probe, the address that was dialed
	Expect     int      `json:"bootstrap_expect"`
	Voters     int      `json:"voters"`
	Level      uint32   `json:"feature_level"`       // highest supported feature level
	JoinOnly   bool     `json:"join_only,omitempty"` // the node only joins an existing cluster
	Phase      Phase    `json:"phase"`
	Candidates []string `json:"candidates"` // first-hand addresses: --join, its own and callers'; sorted
	// Union is the sorted union of Candidates and the candidates reported by other nodes.
	Union      []string            `json:"union"`
	Incomplete string              `json:"incomplete,omitempty"` // why Candidates may be incomplete, if so
	Promise    *Promise            `json:"bootstrap_vote,omitempty"`
	ClusterID  string              `json:"cluster_id,omitempty"` // when joining or joined
	Members    map[string]NodeInfo `json:"members,omitempty"`    // by node ID, when joined
}

// Validate returns an error if a status received from another node must not be used. The status of a node that has
// joined a cluster is accepted in any protocol version.
func (s Status) Validate() error {
	if s.Protocol != ProtocolVersion && s.Phase != Joined {
		return fmt.Errorf(
			"uses bootstrap protocol version %d, but this node uses version %d; "+
				"run the same sidelock version on all nodes until the cluster is bootstrapped", s.Protocol, ProtocolVersion)
	}
	if len(s.Candidates) > MaxUnion || len(s.Union) > MaxUnion || len(s.Members) > MaxMembers {
		return fmt.Errorf("status too large: %d candidates, union of %d, %d members", len(s.Candidates), len(s.Union),
			len(s.Members))
	}
	if s.ID == "" || s.Address == "" {
		return fmt.Errorf("status is missing a node ID or address: ID %.40q, address %.40q", s.ID, s.Address)
	}
	return s.validatePhase()
}

// validatePhase returns an error if the promise or cluster ID is inconsistent with the phase.
func (s Status) validatePhase() error {
	bound, member := s.Promise != nil, s.ClusterID != ""
	valid := false
	switch s.Phase {
	case Fresh, Writing:
		valid = !bound && !member
	case Promised:
		valid = bound && !member
	case Joining:
		valid = !bound && member
	case Joined: // a node that joined later has no promise
		valid = member
	}
	if !valid {
		return fmt.Errorf("status has phase %.40q, which is inconsistent with its promise or cluster ID", s.Phase)
	}
	if bound {
		return s.Promise.Validate()
	}
	return nil
}
