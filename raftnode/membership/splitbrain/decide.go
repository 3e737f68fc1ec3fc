// Package splitbrain decides how another cluster relates to this node's cluster, and therefore which of the two must
// stop. It performs no I/O, reads no clock and does not log. Package membership gathers the observations and acts on
// the result.
package splitbrain

import (
	"slices"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// Relation describes how the cluster of a responding node relates to this node's cluster.
type Relation string

// With these relations, this node keeps running in its cluster.
const (
	// SameCluster means that the other node belongs to this cluster, or that no other cluster responds.
	SameCluster Relation = "same"
	// Unrelated means that the other cluster has no known connection to this one.
	Unrelated Relation = "unrelated"
	// NeedsRecoverySourceProbe means that the other cluster was recovered from some node's data directory. The caller
	// must check whether that node is still running, and then call Decide again.
	NeedsRecoverySourceProbe Relation = "probe_source"
	// Undecided means that the caller must decide again later.
	Undecided Relation = "undecided"
	// OtherIsClone means that the other cluster was started from copies of all of this cluster's disks, and must stop.
	OtherIsClone Relation = "clone"
	// PossibleOriginal means that the other cluster is older and had a Raft leader at the same time as this one. It
	// becomes OtherIsOriginal after CloneConfirmDelay.
	PossibleOriginal Relation = "possible_original"
	// RecoveredFromCopy means that the other cluster was recovered from a copy of a member's data directory, while
	// that member is still running in this cluster.
	RecoveredFromCopy Relation = "recovered_from_copy"
	// PossibleReplacement means that the other cluster may have replaced this one. The two clusters do not share a
	// cluster name that would confirm it, so an operator must decide.
	PossibleReplacement Relation = "possible_replacement"
)

// With these relations, this node shuts down or, if it is a proxy, may leave its cluster instead.
const (
	// OtherIsReplacement means that the other cluster has replaced this one.
	OtherIsReplacement Relation = "replacement"
	// OtherIsOriginal means that this cluster was started from copies of all of the other cluster's disks.
	OtherIsOriginal Relation = "clone_source"
	// NeedlessRecovery means that this cluster was created by `sidelock recover`, but the original cluster is still
	// working.
	NeedlessRecovery Relation = "conflicting"
	// EphemeralClusterLost means that no cluster responds, and that this one cannot come back because it had no
	// persistent disks.
	EphemeralClusterLost Relation = "lost"
)

// Timeouts after which a node draws conclusions from the absence of responses.
const (
	// UnresponsiveGracePeriod is how long a node waits for its own cluster to respond before it accepts that another
	// cluster has replaced it. It is longer than a Raft election or the restart of a node.
	UnresponsiveGracePeriod = 10 * time.Second
	// EphemeralMemberTimeout is how long a cluster waits for an unreachable member that has no persistent disk, and how
	// long a proxy waits for a cluster of such members.
	EphemeralMemberTimeout = time.Minute
	ProbeTimeout           = 500 * time.Millisecond // how long to wait for responses before deciding
	// JoinTimeout is how long a node waits to be admitted to a cluster, which may have lost its quorum.
	JoinTimeout = 30 * time.Second
	// CloneConfirmDelay is how long a node waits before it concludes that its own cluster is a clone, and shuts down.
	// Throughout that time, it must keep seeing a peer with the same cluster ID and an older epoch.
	//
	// The delay lets the clone's other nodes notice the original while they still know their epoch. It also outlasts a
	// peer whose machine was suspended, and which therefore believes for a moment that its old leader is alive.
	CloneConfirmDelay = 4 * time.Second
	// tenureMargin is the error that a comparison of two tenures tolerates, for example from different clock rates.
	tenureMargin = 500 * time.Millisecond

	// uptimeEpochAnnounceDelay is how long a node waits before it advertises a new epoch. During the delay, nodes that
	// are still in the previous epoch notice that their Raft leader is gone and stop advertising that epoch. Otherwise
	// one cluster could look like two clusters that each have a leader.
	uptimeEpochAnnounceDelay = 2 * liveness.ContactTTL
	// how long a leaderless node advertises its epoch
	leaderlessUptimeEpochTTL = uptimeEpochAnnounceDelay + CloneConfirmDelay - time.Second
)

// AdvertisedUptimeEpoch returns the epoch that a node advertises to its peers. It returns the zero Epoch if the epoch
// is too new to advertise, or if the node has been without a Raft leader for too long.
//
// age is how long the node has known the epoch, and sinceLeaderContact is the time since the Raft leader last
// responded.
func AdvertisedUptimeEpoch(epoch peer.UptimeEpoch, age, sinceLeaderContact time.Duration) peer.UptimeEpoch {
	if age < uptimeEpochAnnounceDelay || sinceLeaderContact > leaderlessUptimeEpochTTL {
		return peer.UptimeEpoch{}
	}
	epoch.HasLeader = sinceLeaderContact < liveness.ContactTTL
	return epoch
}

// Observations holds what a node knows about its own cluster and another one, apart from their identities.
type Observations struct {
	JustRecovered            bool // this node was recovered and has had no Raft leader since
	IsSoleMember             bool // this node is the only member of its cluster
	IsProxy                  bool // this node is a proxy
	HasLogOrBootstrapPromise bool // this proxy has a log or a bootstrap promise of its cluster
	AllMembersEphemeral      bool // no member has a persistent disk

	HasLeader          bool          // this node's cluster has a Raft leader
	SinceLastLeader    time.Duration // time since this node last had a Raft leader
	SinceMemberContact time.Duration // time since any member last responded

	OtherHasLeader      bool          // the other cluster has a Raft leader
	NoThirdCluster      bool          // no third cluster responds
	SinceOtherFirstSeen time.Duration // how long the other cluster has been seen continuously
	OtherHelloAge       time.Duration // upper bound on the time since the other node described itself
	PreviousRelation    Relation      // result of the previous decision

	// The recovery source is the node whose data directory was recovered. If it is still alive in the replaced
	// cluster, the recovery used a copy of its directory.
	RecoverySourceNodeProbed   bool // this node has probed the recovery source
	RecoverySourceNodeAlive    bool // the recovery source is alive in the replaced cluster
	SinceRecoverySourceContact time.Duration
}

// Decide returns how the other node's cluster relates to this node's cluster. An empty cluster ID in other means that
// no other cluster responds.
func Decide(own, other peer.Identity, obs Observations) Relation {
	hasReplaced := slices.Contains(own.ReplacedClusterIDs, other.ClusterID) && obs.OtherHasLeader && obs.IsSoleMember
	switch {
	case other.ClusterID == "":
		return obs.classifyIsolated()
	case other.ClusterID == own.ClusterID:
		return obs.classifyUptimeEpochs(own.UptimeEpoch, other.UptimeEpoch)
	case obs.JustRecovered && obs.OtherHasLeader:
		return NeedlessRecovery
	case slices.Contains(other.ReplacedClusterIDs, own.ClusterID):
		return obs.classifyReplacement()
	case hasReplaced && !obs.RecoverySourceNodeProbed:
		return NeedsRecoverySourceProbe
	case hasReplaced && obs.RecoverySourceNodeAlive:
		return NeedlessRecovery // only a sole member yields; a larger cluster keeps its grants and continues
	case !obs.IsProxy || obs.HasLeader || !obs.NoThirdCluster || obs.SinceMemberContact < UnresponsiveGracePeriod:
		return Unrelated
	case other.ClusterName == "" || other.ClusterName != own.ClusterName:
		return PossibleReplacement // another deployment may have taken over an address
	}
	return OtherIsReplacement
}

// classifyUptimeEpochs returns the relation between two nodes that have the same cluster ID. If their epochs differ
// and their leaders' tenures overlap, one cluster is a clone of the other. The cluster whose epoch started later is
// taken to be the clone, and must stop.
//
// This node need not have a leader any longer, because the last nodes of a clone lose theirs when the first ones stop.
// For their sake, an overlap also counts after the original has elected another leader.
func (obs *Observations) classifyUptimeEpochs(own, other peer.UptimeEpoch) Relation {
	overlapped := obs.PreviousRelation == PossibleOriginal || tenuresOverlap(own.Tenure, other.Tenure, obs.OtherHelloAge)
	switch {
	case !own.Differs(other):
		return SameCluster
	case !overlapped, own.IsOlder(other) && !other.HasLeader:
		return Undecided
	case own.IsOlder(other):
		return OtherIsClone
	case other.HasLeader && obs.SinceOtherFirstSeen >= CloneConfirmDelay:
		return OtherIsOriginal
	}
	return PossibleOriginal
}

// tenuresOverlap reports whether each of two leaders was followed by a quorum after the other was elected. That cannot
// happen in one cluster, whatever its timeouts: the quorum that elects a leader rejects all earlier terms from then on
// (Raft thesis, section 3.3). The other tenure was measured up to otherAge ago.
func tenuresOverlap(own, other peer.Tenure, otherAge time.Duration) bool {
	return own.SinceQuorumContact < other.SinceElection-tenureMargin &&
		other.SinceQuorumContact < max(own.SinceElection-otherAge, 0)-tenureMargin
}

// classifyReplacement classifies a cluster that claims to have replaced this one through a recovery.
func (obs *Observations) classifyReplacement() Relation {
	switch {
	case obs.PreviousRelation == RecoveredFromCopy:
		return RecoveredFromCopy
	case !obs.RecoverySourceNodeProbed:
		return NeedsRecoverySourceProbe
	case obs.RecoverySourceNodeAlive && obs.HasLeader:
		return RecoveredFromCopy
	case obs.IsProxy && obs.HasLeader:
		// Only the members know how long the source has been down, because a proxy of a large cluster does not track
		// other proxies. If the members accept the replacement, they stop, and this proxy loses its leader.
		return Undecided
	case !obs.HasLeader && obs.SinceLastLeader < UnresponsiveGracePeriod, obs.SinceRecoverySourceContact <= UnresponsiveGracePeriod:
		return Undecided
	}
	return OtherIsReplacement
}

// classifyIsolated returns the relation when no other cluster responds. It returns EphemeralClusterLost if this node is a
// proxy and its cluster, which had no persistent disks, has not responded for EphemeralMemberTimeout. Otherwise the
// proxy would forever direct new nodes to a cluster that cannot come back.
//
// A proxy that has a log or a bootstrap promise never gives up its cluster. A log allows the proxy to become a member
// again, and a promise may still be relied on by the members.
func (obs *Observations) classifyIsolated() Relation {
	if obs.IsProxy && !obs.HasLogOrBootstrapPromise && obs.AllMembersEphemeral && !obs.HasLeader &&
		obs.SinceMemberContact >= EphemeralMemberTimeout {
		return EphemeralClusterLost
	}
	return SameCluster
}
