package bootstrap

import "fmt"

// Protocol is the version of the forming agreement. Nodes of different versions do not form a group
// together. Version 2 added Existing and Incomplete to Status.
const Protocol = 2

// Phase is the progress of a node in the agreement.
type Phase string

// The phases. A founder goes through Fresh, Writing, Promised and Joined. A node that joins an
// existing group goes through Fresh, Joining and Joined. Writing is short: the node is storing its
// promise, and counts as neither fresh nor promised. In Joining, the node has met a group and asks
// it to take the node in.
const (
	Fresh    Phase = "fresh"
	Writing  Phase = "writing"
	Promised Phase = "promised"
	Joining  Phase = "joining"
	Joined   Phase = "joined"
)

// Label is the name and the last known address of a member. Neither identifies it.
type Label struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// Status is the state of a node, sent in a probe and in the answer to one.
type Status struct {
	Protocol    int      `json:"protocol"`
	ID          string   `json:"id"`
	Instance    string   `json:"instance"` // drawn at each start: reveals a copied data directory
	Name        string   `json:"name"`
	Address     string   `json:"address"`         // advertised, host:port
	Asked       string   `json:"asked,omitempty"` // the address that was dialed, in a probe
	ClusterSize int      `json:"cluster_size"`
	Voters      int      `json:"voters"`
	Level       uint32   `json:"level"`              // the highest feature level that it knows
	Existing    bool     `json:"existing,omitempty"` // it is no founder, and waits for an existing group
	Phase       Phase    `json:"phase"`
	Candidates  []string `json:"candidates"` // known first-hand: --join, its own, and callers; ascending
	// Candidates, and those of the nodes that it heard from; ascending
	Union      []string         `json:"union"`
	Incomplete string           `json:"incomplete,omitempty"` // why Candidates may lack some; empty: it does not
	Promise    *Promise         `json:"promise,omitempty"`
	ClusterID  string           `json:"cluster_id,omitempty"` // when joining or joined
	Members    map[string]Label `json:"members,omitempty"`    // by node ID, when joined
}

// Check returns an error if a status from another node must not be used. It accepts a formed group
// of any protocol version.
func (s Status) Check() error {
	if s.Protocol != Protocol && s.Phase != Joined {
		return fmt.Errorf(
			"speaks version %d of the forming protocol, this node version %d; run the same sidelock version on all nodes until the group is formed", s.Protocol, Protocol)
	}
	if len(s.Candidates) > MaxUnion || len(s.Union) > MaxUnion || len(s.Members) > MaxMembers {
		return fmt.Errorf("reports %d candidates, a union of %d, %d members: too many", len(s.Candidates), len(s.Union),
			len(s.Members))
	}
	if s.ID == "" || s.Address == "" {
		return fmt.Errorf("reports the node ID %.40q and the address %.40q", s.ID, s.Address)
	}
	return s.checkPhase()
}

// checkPhase returns an error if the promise and the cluster do not fit the phase.
func (s Status) checkPhase() error {
	bound, member := s.Promise != nil, s.ClusterID != ""
	fits := false
	switch s.Phase {
	case Fresh, Writing:
		fits = !bound && !member
	case Promised:
		fits = bound && !member
	case Joining:
		fits = !bound && member
	case Joined: // a node that joined later has no promise
		fits = member
	}
	if !fits {
		return fmt.Errorf("reports the phase %.40q, which does not fit its promise or its cluster", s.Phase)
	}
	if bound {
		return s.Promise.Check()
	}
	return nil
}
