package bootstrap

import (
	"fmt"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// ProtocolVersion is the version of the bootstrap protocol. Nodes with different versions do not bootstrap a cluster
// together. Version 2 added the fields JoinOnly and AddressesIncompleteReason to Status.
const ProtocolVersion = 2

const (
	MaxInitialMembers = 64   // maximum number of initial members of a cluster, including non-voters
	MaxStatusMembers  = 1024 // maximum number of members in a Status
)

// Phase is a node's progress in the bootstrap protocol.
type Phase string

// The phases of the bootstrap protocol. Every node starts in PhaseFresh and ends in PhaseJoined. A node that bootstraps
// a cluster passes through PhaseSavingPromise and PhasePromised. A node that finds an existing cluster passes through
// PhaseJoining instead.
const (
	PhaseFresh         Phase = "fresh"          // the node has neither a promise nor a cluster
	PhaseSavingPromise Phase = "saving_promise" // the node is persisting its promise, and counts as neither fresh nor promised
	PhasePromised      Phase = "promised"       // the node waits for the other listed nodes to make the same promise
	PhaseJoining       Phase = "joining"        // the node has discovered a cluster and is asking to join it
	PhaseJoined        Phase = "joined"         // the node belongs to a cluster
)

// Status is the bootstrap state of a node. It is sent in both probes and probe responses.
type Status struct {
	ProtocolVersion int    `json:"protocol_version"`
	ID              string `json:"id"`
	InstanceID      string `json:"instance_id"` // random per process; detects a copied data directory
	Name            string `json:"name"`
	Address         string `json:"address"`               // advertised host:port
	DialedAddr      string `json:"dialed_addr,omitempty"` // in a probe, the address that was dialed
	ExpectedNodes   int    `json:"expected_nodes"`
	Voters          int    `json:"voters"`
	FeatureLevel    uint32 `json:"feature_level"`         // highest supported feature level
	JoinOnly        bool   `json:"join_only,omitempty"`   // the node only joins an existing cluster
	AwaitsInit      bool   `json:"awaits_init,omitempty"` // JoinOnly is set only because the node lacks the permission
	GivesInit       bool   `json:"gives_init,omitempty"`  // the sender permits the receiver to create a cluster
	Phase           Phase  `json:"phase"`
	// CandidateAddresses lists the addresses that the node knows first-hand, in sorted order: its own, those from
	// --join, and those of nodes that have contacted it.
	CandidateAddresses []string `json:"candidate_addresses"`
	// AddressUnion lists the node's own candidates together with those that other nodes have reported to it, in sorted
	// order.
	AddressUnion              []string                 `json:"address_union"`
	AddressesIncompleteReason string                   `json:"addresses_incomplete_reason,omitempty"` // why addresses may be missing; empty if none are
	Promise                   *Promise                 `json:"promise,omitempty"`
	ClusterID                 string                   `json:"cluster_id,omitempty"` // when joining or joined
	Members                   map[string]peer.Endpoint `json:"members,omitempty"`    // by node ID, when joined
}

// Validate returns an error if a status received from another node must not be used. The status of a node that has
// joined a cluster is accepted in any protocol version.
func (s Status) Validate() error {
	if s.ProtocolVersion != ProtocolVersion && s.Phase != PhaseJoined {
		return fmt.Errorf(
			"uses bootstrap protocol version %d, but this node uses version %d. "+
				"To fix: run the same sidelock version on all nodes until the cluster is bootstrapped",
			s.ProtocolVersion, ProtocolVersion)
	}
	if len(s.CandidateAddresses) > MaxKnownAddresses || len(s.AddressUnion) > MaxKnownAddresses ||
		len(s.Members) > MaxStatusMembers {
		return fmt.Errorf("bootstrap status too large: it lists %d discovered addresses, %d addresses in total and %d members",
			len(s.CandidateAddresses), len(s.AddressUnion), len(s.Members))
	}
	if s.ID == "" || s.Address == "" {
		return fmt.Errorf("status is missing a node ID or address: ID %.40q, address %.40q", s.ID, s.Address)
	}
	return s.validatePhase()
}

// validatePhase returns an error if the promise or cluster ID is inconsistent with the phase.
func (s Status) validatePhase() error {
	promised := s.Promise != nil
	hasCluster := s.ClusterID != ""
	valid := false
	switch s.Phase {
	case PhaseFresh, PhaseSavingPromise:
		valid = !promised && !hasCluster
	case PhasePromised:
		valid = promised && !hasCluster
	case PhaseJoining:
		valid = !promised && hasCluster
	case PhaseJoined: // a node that joined later has no promise
		valid = hasCluster
	}
	if !valid {
		return fmt.Errorf("status has phase %.40q, which is inconsistent with its promise or cluster ID", s.Phase)
	}
	if promised {
		return s.Promise.Validate()
	}
	return nil
}
