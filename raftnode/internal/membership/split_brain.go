package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/recovery"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// foreignCluster describes another cluster, based on its nodes' responses to one search. The zero value means that no
// other cluster responded.
type foreignCluster struct {
	peer.Hello              // from the node that lists the most ancestor clusters
	addrs          []string // addresses of its nodes
	hasLeader      bool     // whether it has a leader
	memberCount    int      // number of its members
	sameNodeIDAddr string   // address of its member that has this node's ID, if any
}

// merge returns a copy of c that includes the information from a probe response. It keeps the handshake that lists the
// most replaced clusters, because a node that is still joining may not know that list yet.
func (c foreignCluster) merge(a probe.Result, self string) foreignCluster {
	if c.ClusterID == "" || len(c.ReplacedClusterIDs) < len(a.Hello.ReplacedClusterIDs) {
		c.Hello = a.Hello
	}
	c.addrs = append(c.addrs, a.Addr)
	c.hasLeader = c.hasLeader || a.Report.Leader != nil
	c.memberCount = max(c.memberCount, len(a.Report.Members))
	c.sameNodeIDAddr = cmp.Or(c.sameNodeIDAddr, a.Report.Members[self].Address)
	return c
}

// clusterSighting is what this node remembers about a foreign cluster, or about an epoch of its own cluster.
type clusterSighting struct {
	firstSeen, lastSeen time.Time // when it was first and last seen to differ, without a long gap in between
	relation            splitbrain.Relation
}

// gatherObservations collects what this node knows about its own cluster and the foreign cluster o, as input for
// splitbrain.Decide. The second argument is true if no foreign cluster other than o responded.
func (d *discovery) gatherObservations(o foreignCluster, only bool) splitbrain.Observations {
	_, last := d.Dir.StoredTermAndIndex()
	v := d.Peers.View()
	isMember := d.Replica.Instance() != nil
	return splitbrain.Observations{
		IsProxy:                  !isMember && d.Self.Joined.Load(),
		IsSoleMember:             isMember && len(d.Peers.MemberAddresses()) == 0,
		HasLogOrBootstrapPromise: last > 0 || d.Dir.Membership().BootstrapPromise != nil,
		AllMembersEphemeral:      v != nil && v.AreMembersEphemeral(),
		HasLeader:                !d.Forwarder.IsLeaderless(),
		SinceLastLeader:          time.Since(d.lastLeaderAt),
		SinceMemberContact:       time.Since(d.lastMemberContactAt),
		OtherHasLeader:           o.hasLeader,
		NoThirdCluster:           only,
	}
}

// classifyAndActOnCluster determines how the cluster o is related to this node's cluster, and returns the relation.
// It also acts on the relation: it may log a warning, stop this node, or report that this node's cluster has
// been replaced or lost.
func (d *discovery) classifyAndActOnCluster(
	ctx context.Context, o foreignCluster, f splitbrain.Observations,
) splitbrain.Relation {
	own := d.Self.Identity(peer.Incarnation{})
	key := o.ClusterID
	own.UptimeEpoch = d.Peers.UptimeEpoch()
	if key == own.ClusterID {
		key = o.UptimeEpoch.ID
	}
	seen := d.sightings[key]
	now := time.Now()
	if now.Sub(seen.lastSeen) > 2*DiscoveryInterval || seen.relation == splitbrain.SameCluster {
		seen.firstSeen = now
	}
	f.SinceOtherFirstSeen = now.Sub(seen.firstSeen)
	f.OtherHelloAge = now.Sub(o.HandshakeStartedAt)
	f.PreviousRelation = seen.relation
	v := splitbrain.Decide(own, o.Identity, f)
	if v == splitbrain.NeedsRecoverySourceProbe {
		d.probeRecoverySourceNode(ctx, o, &f)
		v = splitbrain.Decide(own, o.Identity, f)
	}
	if len(d.sightings) >= maxClusterSightings {
		clear(d.sightings)
	}
	d.sightings[key] = clusterSighting{seen.firstSeen, now, v}
	switch v {
	case splitbrain.OtherIsReplacement:
		d.ReportClusterReplaced(own.ClusterID, o.Hello)
	case splitbrain.OtherIsOriginal, splitbrain.NeedlessRecovery:
		d.StopNode(d.splitBrainError(v, o.Hello))
	case splitbrain.EphemeralClusterLost:
		d.Peers.MarkClusterDissolved(own.ClusterID)
	default:
		level := slog.LevelError
		if v == splitbrain.Unrelated {
			level = slog.LevelWarn
		}
		if w, ok := foreignClusterWarnings[v]; ok && v != f.PreviousRelation {
			d.Log.Log(ctx, level, w.message, "addrs", o.addrs, "peer_cluster", o.ClusterID, "own_cluster", own.ClusterID,
				"peer_id", o.NodeID, "peer_name", o.Name, "peer_addr", o.Address, "hint", w.hint)
		}
	}
	return v
}

// recordConflictingCluster records o as a conflicting cluster if both it and this node's cluster are granting locks.
func (d *discovery) recordConflictingCluster(o foreignCluster, v splitbrain.Relation) {
	bothKeepRunning := v == splitbrain.Unrelated || v == splitbrain.RecoveredFromCopy || v == splitbrain.Undecided
	if !bothKeepRunning || !o.hasLeader || d.Forwarder.IsLeaderless() {
		return
	}
	if d.conflictingCluster.ClusterID != o.ClusterID { // otherwise keep the node name, even if a different node responded
		d.conflictingCluster = peer.ConflictingCluster{
			ClusterID: o.ClusterID,
			NodeName:  o.Name,
			Address:   o.Address,
		}
	}
	d.conflictingCluster.MemberCount = o.memberCount
	d.conflictSeenAt = time.Now()
}

// foreignClusterWarnings holds the message and hint to log when the relation to a foreign cluster changes.
var foreignClusterWarnings = map[splitbrain.Relation]struct{ message, hint string }{
	splitbrain.Unrelated: {"peer address belongs to another cluster",
		"correct --join on this node or that one; if both should be in one cluster, this is a split brain"},
	splitbrain.OtherIsClone: {"detected a copy of this cluster that grants the same locks",
		"the copy started later and will shut down"},
	splitbrain.RecoveredFromCopy: {
		"another cluster was recovered from a copy of a member's data directory and grants the same locks",
		"stop that cluster and move its data directories away. " +
			peer.QuorumCheckAdvice},
	splitbrain.PossibleReplacement: {"all members of this proxy's cluster are unreachable, but another cluster responds",
		"if that is this deployment's new cluster, and `sidelock status` shows a quorum there, " +
			"restart this sidecar without its data directory; " +
			"proxies switch automatically if both clusters have the same --cluster-name"},
}

// probeRecoverySourceNode detects a recovery that was made from a copy of a data directory, and records the result in f.
// The recovery source is the node whose directory was recovered. If that node is still running in the replaced cluster,
// the recovery must have used a copy.
//
// The replaced cluster may be either this node's cluster or o.
func (d *discovery) probeRecoverySourceNode(ctx context.Context, o foreignCluster, f *splitbrain.Observations) {
	source := d.Self.ID
	cluster := o.ClusterID
	addresses := []string{o.sameNodeIDAddr}
	if i := slices.Index(o.ReplacedClusterIDs, d.Self.ClusterID()); i >= 0 {
		recoveredID := slices.Insert(slices.Clone(o.ReplacedClusterIDs), 0, o.ClusterID)[i] // may since have been replaced itself
		source, cluster = "", d.Self.ClusterID()
		addresses = d.Peers.MemberAddresses()
		for id, address := range d.Peers.AddressesByID() { // the source may have become a proxy since it was copied
			if recovery.IsRecoveredFromNode(recoveredID, id) {
				source = id
				addresses = append(addresses, address)
			}
		}
		f.RecoverySourceNodeAlive = source == d.Self.ID
	}
	ctx, cancel := context.WithTimeout(ctx, d.PeerPort.WithRTTAllowance(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeAll(ctx, addresses) {
		if a.Err == nil && a.Hello.ClusterID == cluster {
			f.RecoverySourceNodeAlive = f.RecoverySourceNodeAlive || a.Hello.NodeID == source
			f.HasLeader = f.HasLeader || a.Report.Leader != nil
		}
		if f.RecoverySourceNodeAlive && f.HasLeader {
			break
		}
	}
	r := d.Peers.Get(source)
	f.RecoverySourceNodeProbed = true
	f.SinceRecoverySourceContact = min(r.SinceLastContact(), time.Since(r.ForwardConn.LastPing), time.Since(d.Self.StartedAt))
}

// ensureNoOtherClusterAfterRecovery runs on the first start after `sidelock recover`, and returns an error if another
// cluster still has a Raft leader. This catches an accidental recovery, or the recovery of a copy on a test machine.
//
// It must be called before this node starts to send the recovered cluster's ID in its handshakes. Members of the
// old cluster stop as soon as they see that ID.
func (d *discovery) ensureNoOtherClusterAfterRecovery(ctx context.Context) error {
	if unused, err := d.Dir.IsUnusedSinceRecovery(); err != nil || !unused {
		return err
	}
	m := d.Dir.Membership()
	own := peer.Identity{ClusterID: m.ClusterID, ReplacedClusterIDs: m.PreviousClusterIDs}
	ctx, cancel := context.WithTimeout(ctx, d.PeerPort.WithRTTAllowance(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeJoinAndMemberAddrs(ctx) {
		f := splitbrain.Observations{
			JustRecovered:  true,
			OtherHasLeader: a.Err == nil && a.Report.Leader != nil,
		}
		if err := d.splitBrainError(splitbrain.Decide(own, a.Hello.Identity, f), a.Hello); err != nil {
			return err
		}
	}
	return nil
}

// ensureClusterNotReplaced probes the known nodes and returns an error if this node's cluster has been replaced by a
// recovery. It must be called before this node starts Raft. Otherwise the old members could form a quorum again
// and grant locks alongside the recovered cluster.
//
// It also returns an error if other members of the replaced cluster are running but need this node to elect a leader.
// The whole replaced cluster may be restarting in that case, and this node must not complete its quorum.
func (d *discovery) ensureClusterNotReplaced(ctx context.Context) error {
	probeCtx, cancel := context.WithTimeout(ctx, d.PeerPort.WithRTTAllowance(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeJoinAndMemberAddrs(probeCtx) {
		if d.stopIfRolledBack(a.Err) {
			return a.Err
		}
		if a.Err != nil || a.Hello.ClusterID == "" {
			continue
		}
		o := foreignCluster{}.merge(a, d.Self.ID)
		v := d.classifyAndActOnCluster(ctx, o, d.gatherObservations(o, false))
		for ; v == splitbrain.Undecided && ctx.Err() == nil; v = d.classifyAndActOnCluster(ctx, o,
			d.gatherObservations(o, false)) {
			time.Sleep(leaderlessDiscoveryInterval)
		}
		if err := d.splitBrainError(v, o.Hello); err != nil {
			return err
		}
	}
	return ctx.Err() // the check may be incomplete if the node is shutting down
}

// splitBrainError returns an error if this node must stop because of its relation to another cluster, and nil
// otherwise.
//
// If this node's cluster has been replaced or is a clone, splitBrainError also records that in the data
// directory, so that a restart does not bring the node back alongside the other cluster.
func (c *Config) splitBrainError(v splitbrain.Relation, by peer.Hello) error {
	clusterID := c.Self.ClusterID()
	dir := c.Dir.Path()
	node := by.Name + " at " + by.Address
	switch v {
	case splitbrain.OtherIsReplacement:
		if slices.Contains(by.ReplacedClusterIDs, clusterID) {
			// a failure stops the node
			_ = c.Dir.UpdateMembership(func(m *store.Membership) { m.ReplacedByClusterID = by.ClusterID })
		}
		return NewClusterReplacedError(clusterID, dir, by.ClusterID)
	case splitbrain.OtherIsOriginal:
		original := store.CloneSource{ClusterName: c.Self.ClusterName(), NodeDescription: node}
		_ = c.Dir.UpdateMembership(func(m *store.Membership) { m.CloneOf = &original })
		return NewClonedClusterError(dir, node)
	case splitbrain.NeedlessRecovery:
		return StaleNodeError{fmt.Errorf("the data directory %s was recovered, but cluster %s has a Raft leader "+
			"and grants the same locks (reported by node %s). "+
			"To fix: move the data directory away and restart to join that cluster as a new member. "+
			"To continue with this directory instead, first stop all sidecars of that cluster. "+
			peer.QuorumCheckAdvice, dir, by.ClusterID, node)}
	}
	return nil
}

// NewClusterReplacedError returns the error for a node whose cluster has been replaced by another.
func NewClusterReplacedError(cluster, dir, by string) error {
	return StaleNodeError{fmt.Errorf("cluster %s, to which the data directory %s belongs, was replaced by cluster %s. "+
		"To fix: move the data directory away and restart to join that cluster as a new member. "+
		peer.QuorumCheckAdvice, cluster, dir, by)}
}

// NewClonedClusterError returns the error for a node whose cluster is a copy. The error names the given node, which
// belongs to the original cluster.
func NewClonedClusterError(dir, node string) error {
	return StaleNodeError{fmt.Errorf("the data directory %s belongs to a copy of a cluster that has been running longer "+
		"(node %s), and both would grant the same locks. To fix: move the directory away, or run the copy separately "+
		"by giving each of the two clusters a different --cluster-name. "+
		peer.QuorumCheckAdvice, dir, node)}
}
