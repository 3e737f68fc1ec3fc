package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/recovery"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/store"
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

// checkForClone checks a node that has this node's cluster ID, and returns SameCluster unless one of the two may belong
// to a clone. That depends only on their uptime epochs, so it needs no observations.
func (d *discovery) checkForClone(ctx context.Context, hello peer.Hello) splitbrain.Relation {
	return d.checkCluster(ctx, foreignCluster{Hello: hello}, splitbrain.Observations{})
}

// checkForeignClusters checks the foreign clusters that responded in one round. It returns the ID of a competing
// cluster, which has a leader while this node's cluster has none, or "" if there is none.
func (d *discovery) checkForeignClusters(ctx context.Context, foreign map[string]foreignCluster,
	leaderless bool) (competingID string) {
	for _, o := range foreign {
		if leaderless && o.hasLeader && d.Forwarder.IsLeaderless() {
			competingID = o.ClusterID
		}
		obs := d.gatherObservations(o)
		obs.NoThirdCluster = len(foreign) == 1
		relation := d.checkCluster(ctx, o, obs)
		d.recordConflictingCluster(o, relation)
	}
	return competingID
}

// checkForLostCluster checks whether this node's cluster is gone for good, regardless of any other cluster.
func (d *discovery) checkForLostCluster(ctx context.Context) {
	var none foreignCluster
	d.checkCluster(ctx, none, d.gatherObservations(none))
}

// gatherObservations collects what this node knows about its own cluster and the foreign cluster o, as input for
// splitbrain.Decide.
func (d *discovery) gatherObservations(o foreignCluster) splitbrain.Observations {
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
	}
}

// checkCluster classifies the cluster o, acts on its relation to this node's cluster, and returns that relation. It may
// stop this node, report that this node's cluster has been replaced or lost, or log a warning.
func (d *discovery) checkCluster(ctx context.Context, o foreignCluster,
	obs splitbrain.Observations) splitbrain.Relation {
	own := d.Self.Identity(peer.Incarnation{})
	own.UptimeEpoch = d.Peers.UptimeEpoch()
	relation, previous := d.classifyCluster(ctx, own, o, obs)
	switch relation {
	case splitbrain.OtherIsReplacement:
		d.ReportClusterReplaced(own.ClusterID, o.Hello)
	case splitbrain.OtherIsOriginal, splitbrain.NeedlessRecovery:
		d.StopNode(d.splitBrainError(relation, o.Hello))
	case splitbrain.EphemeralClusterLost:
		d.Peers.MarkClusterDissolved(own.ClusterID)
	default:
		if relation != previous {
			d.logRelation(ctx, own.ClusterID, o, relation)
		}
	}
	return relation
}

// classifyCluster returns how the cluster o relates to this node's cluster, and how it did at its previous sighting.
// It completes obs from that sighting, and replaces the sighting with this one.
func (d *discovery) classifyCluster(ctx context.Context, own peer.Identity, o foreignCluster,
	obs splitbrain.Observations) (relation, previous splitbrain.Relation) {
	key := o.ClusterID
	if key == own.ClusterID {
		key = o.UptimeEpoch.ID
	}
	seen := d.sightings[key]
	now := time.Now()
	if now.Sub(seen.lastSeen) > 2*DiscoveryInterval || seen.relation == splitbrain.SameCluster {
		seen.firstSeen = now
	}
	obs.SinceOtherFirstSeen = now.Sub(seen.firstSeen)
	obs.OtherHelloAge = now.Sub(o.HandshakeStartedAt)
	obs.PreviousRelation = seen.relation

	relation = splitbrain.Decide(own, o.Identity, obs)
	if relation == splitbrain.NeedsRecoverySourceProbe {
		d.probeRecoverySourceNode(ctx, o, &obs)
		relation = splitbrain.Decide(own, o.Identity, obs)
	}

	if len(d.sightings) >= maxClusterSightings {
		clear(d.sightings)
	}
	d.sightings[key] = clusterSighting{firstSeen: seen.firstSeen, lastSeen: now, relation: relation}
	return relation, seen.relation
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

// publishConflictingCluster puts the recorded conflicting cluster into this node's status. It drops one that has not
// been seen recently, or that this node, as a proxy, has since joined.
func (d *discovery) publishConflictingCluster(ownClusterID string) {
	if time.Since(d.conflictSeenAt) > conflictingClusterTTL || d.conflictingCluster.ClusterID == ownClusterID {
		d.conflictingCluster = peer.ConflictingCluster{}
	}
	d.Self.UpdateStatus(func(s *peer.NodeStatus) { s.ConflictingCluster = d.conflictingCluster })
}

// saveCompetingCluster stores the ID for `sidelock recover`. It writes in the background, because the search for a
// leader must not wait for the disk. If a write is already in progress, it leaves the ID to the next round.
func (d *discovery) saveCompetingCluster(id string) {
	if id == d.Dir.Membership().CompetingClusterID || d.saving.Swap(true) {
		return
	}
	d.wg.Go(func() {
		defer d.saving.Store(false)
		_ = d.Dir.UpdateMembership(func(m *store.Membership) { m.CompetingClusterID = id }) // a failure stops the node
	})
}

// logRelation logs the relation to the cluster o if it needs an operator's attention.
func (d *discovery) logRelation(ctx context.Context, ownClusterID string, o foreignCluster,
	relation splitbrain.Relation) {
	w, ok := foreignClusterWarnings[relation]
	if !ok {
		return
	}
	level := slog.LevelError
	if relation == splitbrain.Unrelated {
		level = slog.LevelWarn
	}
	d.Log.Log(ctx, level, w.message, "addrs", o.addrs, "peer_cluster", o.ClusterID, "own_cluster", ownClusterID,
		"peer_id", o.NodeID, "peer_name", o.Name, "peer_addr", o.Address, "hint", w.hint)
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

// probeRecoverySourceNode detects a recovery that was made from a copy of a data directory, and records the result in
// obs. The recovery source is the node whose directory was recovered. If that node is still running in the replaced
// cluster, the recovery must have used a copy.
//
// The replaced cluster may be either this node's cluster or o.
func (d *discovery) probeRecoverySourceNode(ctx context.Context, o foreignCluster, obs *splitbrain.Observations) {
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
		obs.RecoverySourceNodeAlive = source == d.Self.ID
	}
	ctx, cancel := context.WithTimeout(ctx, d.PeerPort.WithRTTAllowance(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeAll(ctx, addresses) {
		if a.Err == nil && a.Hello.ClusterID == cluster {
			obs.RecoverySourceNodeAlive = obs.RecoverySourceNodeAlive || a.Hello.NodeID == source
			obs.HasLeader = obs.HasLeader || a.Report.Leader != nil
		}
		if obs.RecoverySourceNodeAlive && obs.HasLeader {
			break
		}
	}
	r := d.Peers.Get(source)
	obs.RecoverySourceNodeProbed = true
	obs.SinceRecoverySourceContact = min(r.SinceLastContact(), time.Since(r.ForwardConn.LastPing),
		time.Since(d.Self.StartedAt))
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
		obs := splitbrain.Observations{
			JustRecovered:  true,
			OtherHasLeader: a.Err == nil && a.Report.Leader != nil,
		}
		if err := d.splitBrainError(splitbrain.Decide(own, a.Hello.Identity, obs), a.Hello); err != nil {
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
		relation := d.checkCluster(ctx, o, d.gatherObservations(o))
		for relation == splitbrain.Undecided && ctx.Err() == nil {
			time.Sleep(leaderlessDiscoveryInterval)
			relation = d.checkCluster(ctx, o, d.gatherObservations(o))
		}
		if err := d.splitBrainError(relation, o.Hello); err != nil {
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
