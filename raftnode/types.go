package raftnode

import (
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/health"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/recovery"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Types of the internal packages that appear in the configuration and the status of a node.
type (
	Clock       = replica.Clock
	SystemClock = replica.SystemClock
	Timing      = replica.Timing
	Error       = replica.Error // unless its Code is OutcomeUnknown, nothing was applied

	Network   = peer.Network  // listens at the peer port and dials those of others
	Security  = peer.Security // secures the connections between peers
	Role      = peers.Role
	Sidecar   = peers.Sidecar
	Member    = health.Member
	Health    = health.Report
	Survivor  = recovery.Survivor
	Recovered = recovery.Recovered
)

// Constants of these types.
const (
	Voter = peers.Voter
	Spare = peers.Spare
	Agent = peers.Agent

	Healthy = health.Healthy
	AtRisk  = health.AtRisk
	Full    = health.Full
	Stopped = health.Stopped

	// The codes of replication. Package lease has more.
	NoLeader       = replica.NoLeader
	NoQuorum       = replica.NoQuorum
	NotReady       = replica.NotReady
	Overloaded     = replica.Overloaded
	Draining       = replica.Draining
	OutcomeUnknown = replica.OutcomeUnknown

	// The errors of Node.RemoveMember, beside *Error.
	ErrNoSuchMember = membership.ErrNoSuchMember
	ErrIsAgent      = membership.ErrIsAgent
	ErrLastVoter    = membership.ErrLastVoter
	ErrNoMajority   = membership.ErrNoMajority
)

var (
	// The timing profiles.
	Fast = replica.Fast
	LAN  = replica.LAN
	WAN  = replica.WAN
)

// TimingByName returns the profile fast, lan or wan.
func TimingByName(name string) (Timing, error) { return replica.TimingByName(name) }

// Recover turns the data directory of a stopped node into a group of one, after its group has lost
// most of its voters for good. It calls ask with a description of the directory, and changes nothing if
// ask returns an error. release is the version of this build. docs/operations.md says when to use it.
func Recover(dir, release string, ask func(Survivor) error) (Recovered, error) {
	return recovery.Run(dir, release, ask)
}

// Recorder records metrics. Its methods are safe for concurrent use and do not block.
type Recorder interface {
	replica.Recorder
	Fsync(seconds float64)
	MembershipChange(kind string) // added, promoted, demoted or removed, by this node as Raft leader
	Relayed()                     // a request to the Raft leader travels through another member
}

// Status is what this node knows of its group. Getting it sends no request.
type Status struct {
	ID, Name         string
	ClusterID        string
	ClusterName      string // empty: none was given
	Members          []Member
	Leader           *Member // the Raft leader, nil if none is known
	IsRaftLeader     bool
	Term             uint64
	LastIndex        uint64
	CommitIndex      uint64
	AppliedIndex     uint64 // applied by the state machine
	Voters           int
	HealthyVoters    int
	Role             Role        // of this node; empty before it has joined
	FailureTolerance int         // how many more voters may fail; negative without a quorum
	Level            lease.Level // the feature level of the group; 0 if this node does not know it
	Ready            bool        // it can grant locks, or could until the group lost its majority
	NotReady         string      // reason for an operator, if not Ready
	Unsettled        string      // what a rolling update should wait for, if Ready; empty: nothing
	Health           Health
	Troubles         []string // problems of this node that an operator must solve
	Draining         bool
}
