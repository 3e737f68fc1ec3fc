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
	peer.Hello             // from the node that lists the most ancestor clusters
	addrs         []string // addresses of its nodes
	hasLeader     bool     // whether it has a leader
	size          int      // number of its members
	duplicateAddr string   // address of its member that has this node's ID, if any
}

// merge returns o updated with a probe response. It prefers the hello with the most ancestors, because a node that is
// still joining does not know yet which clusters its own has replaced.
func (o foreignCluster) merge(a probe.Result, self string) foreignCluster {
	if o.ClusterID == "" || len(o.Ancestors) < len(a.Hello.Ancestors) {
		o.Hello = a.Hello
	}
	o.addrs = append(o.addrs, a.Addr)
	o.hasLeader = o.hasLeader || a.Report.Leader != nil
	o.size = max(o.size, len(a.Report.Members))
	o.duplicateAddr = cmp.Or(o.duplicateAddr, a.Report.Members[self].Address)
	return o
}

// sighting is what this node remembers about a foreign cluster, or about an epoch of its own cluster.
type sighting struct {
	first, last time.Time // start and end of the current run of sightings
	relation    splitbrain.Relation
}

// facts returns what this node knows about its own cluster and a foreign one. only means that no third cluster
// responded.
func (d *discovery) facts(o foreignCluster, only bool) splitbrain.Observations {
	_, last := d.Dir.StoredTermAndIndex()
	v, isMember := d.Peers.View(), d.Replica.Instance() != nil
	return splitbrain.Observations{IsProxy: !isMember && d.Self.Joined.Load(),
		SoleMember: isMember && len(d.Peers.MemberAddresses()) == 0,
		HasState:   last > 0 || d.Dir.Membership().Promise != nil,
		Ephemeral:  v != nil && v.AreMembersEphemeral(),
		HasLeader:  !d.Forwarder.IsLeaderless(), SinceLeader: time.Since(d.lastLeaderAt), SinceContact: time.Since(d.lastContact),
		OtherHasLeader: o.hasLeader, NoThirdCluster: only}
}

// handleForeignCluster determines how o is related to this node's cluster, acts on the result and returns it.
func (d *discovery) handleForeignCluster(ctx context.Context, o foreignCluster, f splitbrain.Observations) splitbrain.Relation {
	own, key := d.Self.Identity(peer.Incarnation{}), o.ClusterID
	own.Epoch = d.Peers.Epoch()
	if key == own.ClusterID {
		key = o.Epoch.ID
	}
	seen, now := d.sightings[key], time.Now()
	if now.Sub(seen.last) > 2*SearchInterval {
		seen.first = now
	}
	f.SinceFirstSeen, f.Previous = now.Sub(seen.first), seen.relation
	v := splitbrain.Decide(own, o.Identity, f)
	if v == splitbrain.ProbeSource {
		d.probeRecoverySource(ctx, o, &f)
		v = splitbrain.Decide(own, o.Identity, f)
	}
	if len(d.sightings) >= maxSightings {
		clear(d.sightings)
	}
	d.sightings[key] = sighting{seen.first, now, v}
	switch v {
	case splitbrain.Replacement:
		d.ReplacedBy(own.ClusterID, o.Hello)
	case splitbrain.CloneSource, splitbrain.Conflicting:
		d.Stop(d.splitBrainError(v, o.Hello))
	case splitbrain.ClusterLost:
		d.Peers.MarkDissolved(own.ClusterID)
	default:
		level := slog.LevelError
		if v == splitbrain.Unrelated {
			level = slog.LevelWarn
		}
		if w, ok := relationWarnings[v]; ok && v != f.Previous {
			d.Log.Log(ctx, level, w.message, "addrs", o.addrs, "its_cluster", o.ClusterID, "own_cluster", own.ClusterID,
				"its_node", o.NodeID, "its_name", o.Name, "its_address", o.Address, "hint", w.hint)
		}
	}
	return v
}

// recordConflict records o as a conflicting cluster if both it and this node's cluster are granting locks.
func (d *discovery) recordConflict(o foreignCluster, v splitbrain.Relation) {
	if !o.hasLeader || d.Forwarder.IsLeaderless() || v != splitbrain.Unrelated && v != splitbrain.RecoveredFromCopy {
		return
	}
	if d.conflict.Cluster != o.ClusterID { // otherwise keep the node name, even if a different node responded
		d.conflict = peer.ConflictingCluster{Cluster: o.ClusterID, Name: o.Name, Address: o.Address}
	}
	d.conflict.Size, d.conflictAt = o.size, time.Now()
}

// relationWarnings holds the message and hint to log when the relation to a foreign cluster changes.
var relationWarnings = map[splitbrain.Relation]struct{ message, hint string }{
	splitbrain.Unrelated: {"peer address belongs to another cluster",
		"correct --join on this node or that one; if both should be in one cluster, this is a split brain"},
	splitbrain.Clone: {"detected a copy of this cluster that grants the same locks",
		"the copy started later and will shut down"},
	splitbrain.RecoveredFromCopy: {
		"another cluster was recovered from a copy of a member's data directory and grants the same locks",
		"stop that cluster and move its data directories away"},
	splitbrain.PossibleReplacement: {"all members of this proxy's cluster are unreachable, but another cluster responds",
		"if that is this deployment's new cluster, restart this sidecar without its data directory; " +
			"proxies switch automatically if both clusters have the same --cluster-name"},
}

// probeRecoverySource looks for the node whose data directory was used for a recovery. It searches the cluster that
// was replaced, which is either this node's or o.
func (d *discovery) probeRecoverySource(ctx context.Context, o foreignCluster, f *splitbrain.Observations) {
	source, cluster, addresses := d.Self.ID, o.ClusterID, []string{o.duplicateAddr}
	if i := slices.Index(o.Ancestors, d.Self.Cluster()); i >= 0 {
		recoveredID := slices.Insert(slices.Clone(o.Ancestors), 0, o.ClusterID)[i] // may since have been replaced itself
		source, cluster = "", d.Self.Cluster()
		for id := range d.Peers.All() {
			if recovery.IsFrom(recoveredID, id) {
				source = id
			}
		}
		addresses = append(d.Peers.MemberAddresses(), d.Peers.Get(source).Address)
		f.SourceAlive = source == d.Self.ID
	}
	ctx, cancel := context.WithTimeout(ctx, d.Port.WithRTT(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeAll(ctx, addresses) {
		if a.Err == nil && a.Hello.ClusterID == cluster {
			f.SourceAlive = f.SourceAlive || a.Hello.NodeID == source
			f.HasLeader = f.HasLeader || a.Report.Leader != nil
		}
		if f.SourceAlive && f.HasLeader {
			break
		}
	}
	r := d.Peers.Get(source)
	f.SourceProbed, f.SinceSourceContact = true, min(r.SinceLastContact(), time.Since(r.Conn.LastPing), time.Since(d.Self.Started))
}

// checkReplacedIsDown returns an error on the first start of a recovered directory if another cluster has a leader,
// whether that is the cluster being replaced or one that has taken over from it. This stops an accidental recovery,
// or the recovery of a copy on a test machine. Members of the old cluster stop when they receive a hello with the new
// cluster ID, so this method must be called before this node's hello carries that ID.
func (d *discovery) checkReplacedIsDown(ctx context.Context) error {
	if unused, err := d.Dir.IsUnusedSinceRecovery(); err != nil || !unused {
		return err
	}
	m := d.Dir.Membership()
	own := peer.Identity{ClusterID: m.ClusterID, Ancestors: m.Replaced}
	ctx, cancel := context.WithTimeout(ctx, d.Port.WithRTT(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeKnown(ctx) {
		f := splitbrain.Observations{Recovered: true, OtherHasLeader: a.Err == nil && a.Report.Leader != nil}
		if err := d.splitBrainError(splitbrain.Decide(own, a.Hello.Identity, f), a.Hello); err != nil {
			return err
		}
	}
	return nil
}

// checkNotReplaced returns an error if this node's cluster has been replaced. It must be called before this node
// starts raft with its log; otherwise the old quorum could come back alongside the recovered cluster. If the other
// old members need this node for a quorum, they cannot elect a leader, and this node yields, because the whole old
// cluster may be coming back.
func (d *discovery) checkNotReplaced(ctx context.Context) error {
	probeCtx, cancel := context.WithTimeout(ctx, d.Port.WithRTT(splitbrain.ProbeTimeout))
	defer cancel()
	for a := range d.probeKnown(probeCtx) {
		if d.stopIfRolledBack(a.Err) {
			return a.Err
		}
		if a.Err != nil || a.Hello.ClusterID == "" {
			continue
		}
		o := foreignCluster{}.merge(a, d.Self.ID)
		v := d.handleForeignCluster(ctx, o, d.facts(o, false))
		for ; v == splitbrain.Undecided && ctx.Err() == nil; v = d.handleForeignCluster(ctx, o, d.facts(o, false)) {
			time.Sleep(leaderlessSearchInterval)
		}
		if err := d.splitBrainError(v, o.Hello); err != nil {
			return err
		}
	}
	return ctx.Err() // the check may be incomplete if the node is shutting down
}

// splitBrainError returns the error with which this node must stop, given its relation to another cluster, or nil if
// it may continue. For a replaced or copied cluster, it first marks the data directory so that it never serves
// alongside the other cluster.
func (c *Config) splitBrainError(v splitbrain.Relation, by peer.Hello) error {
	clusterID, dir, node := c.Self.Cluster(), c.Dir.Path(), by.Name+" at "+by.Address
	switch v {
	case splitbrain.Replacement:
		if slices.Contains(by.Ancestors, clusterID) {
			_ = c.Dir.UpdateMembership(func(m *store.Membership) { m.ReplacedBy = by.ClusterID }) // a failure stops the node
		}
		return NewReplacedError(clusterID, dir, by.ClusterID)
	case splitbrain.CloneSource:
		original := store.CloneSource{ClusterName: c.Self.ClusterName(), Node: node}
		_ = c.Dir.UpdateMembership(func(m *store.Membership) { m.CloneOf = &original })
		return NewCopyError(dir, node)
	case splitbrain.Conflicting:
		return StaleError{fmt.Errorf("the data directory %s was recovered, but cluster %s has a Raft leader and grants the same locks (reported by node %s). Move the data directory away and restart to join that cluster as a new member. To continue with this directory instead, first stop all sidecars of that cluster", dir, by.ClusterID, node)}
	}
	return nil
}

// NewReplacedError returns the error for a node whose cluster has been replaced by another.
func NewReplacedError(cluster, dir, by string) error {
	return StaleError{fmt.Errorf("cluster %s, to which the data directory %s belongs, was replaced by cluster %s. Move the data directory away and restart to join that cluster as a new member", cluster, dir, by)}
}

// NewCopyError returns the error for a node whose cluster is a copy. node identifies a node of the original cluster.
func NewCopyError(dir, node string) error {
	return StaleError{fmt.Errorf("the data directory %s belongs to a copy of a cluster that has been running longer (node %s), and both would grant the same locks. To run the copy separately, start all its sidecars with a different --cluster-name. Otherwise move the directory away", dir, node)}
}
