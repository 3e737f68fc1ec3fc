// Package splitbrain decides how another cluster relates to this node's cluster, and therefore which of the two must
// stop. It performs no I/O, reads no clock and does not log. Package membership gathers the observations and acts on
// the result.
package splitbrain

import (
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// Relation describes how the cluster of a responding node relates to this node's cluster.
type Relation string

// The possible relations. The last four make this node shut down, or make a proxy leave its cluster.
const (
	Same                Relation = "same"
	Unrelated           Relation = "unrelated"
	ProbeSource         Relation = "probe_source"         // probe the recovery source, then decide again
	Undecided           Relation = "undecided"            // decide again later
	Clone               Relation = "clone"                // the other cluster is a clone of all our disks and must stop
	RecoveredFromCopy   Relation = "recovered_from_copy"  // recovered from a copy of one of our directories; we continue
	PossibleReplacement Relation = "possible_replacement" // without a cluster name, an operator must decide

	Replacement Relation = "replacement"  // the other cluster has replaced this one
	CloneSource Relation = "clone_source" // this cluster is a clone of the other
	Conflicting Relation = "conflicting"  // the other cluster works; this one was recovered needlessly
	ClusterLost Relation = "lost"         // no cluster responds, and this one cannot come back
)

// Timeouts after which a node draws conclusions from the absence of responses.
const (
	// GracePeriod is how long a node waits for its Raft leader, the other members or the recovery source before it
	// abandons them for another cluster. It is longer than an election or a restart.
	GracePeriod = 10 * time.Second
	// EphemeralTimeout is how long a cluster waits for an unreachable member that has no persistent disk, and how
	// long a proxy waits for a cluster of such members.
	EphemeralTimeout = time.Minute
	ProbeTimeout     = 500 * time.Millisecond // how long to wait for responses before deciding
	// AdmissionTimeout is how long a node waits to be admitted to a cluster, which may have lost its quorum.
	AdmissionTimeout = 30 * time.Second
	// CloneConfirmDelay is how long a node must keep seeing an older epoch of its own cluster before it shuts down. A
	// node that was partitioned while its cluster started a new epoch stops advertising the old one sooner than that.
	CloneConfirmDelay = 4 * time.Second

	leaderContactTTL = 1500 * time.Millisecond // how long a response proves that the leader is alive
	// epochAnnounceDelay is how long a node waits before it advertises a new epoch. By then, every node that knew the
	// previous epoch considers that epoch's leader lost.
	epochAnnounceDelay = 2 * leaderContactTTL
	leaderlessEpochTTL = epochAnnounceDelay + CloneConfirmDelay - time.Second // how long a leaderless node advertises its epoch
)

// AdvertisedEpoch returns the epoch that a node advertises to its peers. age is how long the node has known the
// epoch, and sinceLeaderContact is the time since the Raft leader last responded.
func AdvertisedEpoch(epoch peer.Epoch, age, sinceLeaderContact time.Duration) peer.Epoch {
	if age < epochAnnounceDelay || sinceLeaderContact > leaderlessEpochTTL {
		return peer.Epoch{}
	}
	epoch.HasLeader = sinceLeaderContact < leaderContactTTL
	return epoch
}

// Observations holds what a node knows about its own cluster and another one, apart from their identities.
type Observations struct {
	Recovered  bool // this node was recovered and has had no Raft leader since
	SoleMember bool // this node is the only member of its cluster
	IsProxy    bool // this node is a proxy
	HasState   bool // this proxy has a log or a bootstrap promise of its cluster
	Ephemeral  bool // no member has a persistent disk

	HasLeader    bool          // this node's cluster has a Raft leader
	SinceLeader  time.Duration // time since this node last had a Raft leader
	SinceContact time.Duration // time since any member last responded

	OtherHasLeader bool          // the other cluster has a Raft leader
	NoThirdCluster bool          // no third cluster responds
	SinceFirstSeen time.Duration // how long the other cluster has been seen continuously
	Previous       Relation      // result of the previous decision

	// The recovery source is the node whose data directory was recovered. If it is still alive in the replaced
	// cluster, the recovery used a copy of its directory.
	SourceProbed       bool // this node has probed the recovery source
	SourceAlive        bool // the recovery source is alive in the replaced cluster
	SinceSourceContact time.Duration
}

// Decide returns the relation of other's cluster to this node's cluster, own. An empty cluster ID in other means that
// no other cluster responds.
func Decide(own, other peer.Identity, obs Observations) Relation {
	hasReplaced := slices.Contains(own.Ancestors, other.ClusterID) && obs.OtherHasLeader && obs.SoleMember
	switch {
	case other.ClusterID == "":
		return obs.classifyIsolated()
	case other.ClusterID == own.ClusterID:
		return compareEpochs(own.Epoch, other.Epoch, obs.SinceFirstSeen)
	case obs.Recovered && obs.OtherHasLeader:
		return Conflicting
	case slices.Contains(other.Ancestors, own.ClusterID):
		return obs.classifyReplacement()
	case hasReplaced && !obs.SourceProbed:
		return ProbeSource
	case hasReplaced && obs.SourceAlive:
		return Conflicting // with more members, this cluster would keep its grants and continue
	case !obs.IsProxy || obs.HasLeader || !obs.NoThirdCluster || obs.SinceContact < GracePeriod:
		return Unrelated
	case other.ClusterName == "" || other.ClusterName != own.ClusterName:
		return PossibleReplacement // another deployment may have taken over an address
	}
	return Replacement
}

// compareEpochs compares the epochs of two nodes with the same cluster ID. If two clusters with that ID are alive,
// the one with the younger epoch must stop.
func compareEpochs(own, other peer.Epoch, sinceFirstSeen time.Duration) Relation {
	switch {
	case !own.Differs(other):
		return Same
	case other.HasLeader && own.IsOlder(other):
		return Clone
	case other.HasLeader && sinceFirstSeen >= CloneConfirmDelay:
		return CloneSource
	}
	return Undecided
}

// classifyReplacement classifies a cluster that claims to have replaced this one through a recovery.
func (obs *Observations) classifyReplacement() Relation {
	switch {
	case obs.Previous == RecoveredFromCopy:
		return RecoveredFromCopy
	case !obs.SourceProbed:
		return ProbeSource
	case obs.SourceAlive && obs.HasLeader:
		return RecoveredFromCopy
	case !obs.HasLeader && obs.SinceLeader < GracePeriod, obs.SinceSourceContact <= GracePeriod:
		return Undecided
	}
	return Replacement
}

// classifyIsolated handles the case in which no other cluster responds. A proxy must not direct new nodes to a lost
// cluster forever. It stays, however, if it can become a member again or if members rely on its bootstrap promise.
func (obs *Observations) classifyIsolated() Relation {
	if obs.IsProxy && !obs.HasState && obs.Ephemeral && !obs.HasLeader && obs.SinceContact >= EphemeralTimeout {
		return ClusterLost
	}
	return Same
}
