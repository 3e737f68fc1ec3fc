package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// Run joins a cluster and maintains this node's role in it until ctx is done. If the node is a proxy and its cluster
// is permanently lost, Run starts over.
func (g *Manager) Run(ctx context.Context) {
	defer g.wg.Wait()
	for former := ""; ctx.Err() == nil; {
		err := g.join(ctx)
		if err == nil {
			if former != "" && former != g.Self.Cluster() {
				g.OnClusterReplaced()
			}
			g.Self.Joined.Store(true)
			g.maintainRole(ctx)
			former = g.Self.Cluster()
		}
		if err == nil && ctx.Err() == nil {
			g.Log.Warn("cluster is permanently gone; discovering or bootstrapping a new one", "cluster", former)
			g.Self.Joined.Store(false)
			g.switchCluster("")
			err = g.bootstrapper.Retract()
		}
		if err != nil && ctx.Err() == nil {
			g.Stop(fmt.Errorf("join cluster: %w", err))
			return
		}
	}
}

// switchCluster moves this node to another cluster. If cluster is empty, the node goes back to searching for one.
func (g *Manager) switchCluster(cluster string) {
	g.setCluster(cluster)
	g.Peers.Reset()
	g.Peers.LeaderChange.Send()
}

// join blocks until this node has bootstrapped, joined or rejoined a cluster.
func (g *Manager) join(ctx context.Context) error {
	if err := g.discovery.checkReplacedIsDown(ctx); err != nil {
		return err
	}
	for {
		first := !g.started
		cluster, err := g.bootstrapper.Run(ctx)
		if err != nil {
			return err
		}
		g.learnAddresses(cluster.Members)
		g.setCluster(cluster.ClusterID)
		if !cluster.MustJoin && g.Dir.Membership().IsMember() {
			if first { // otherwise the cluster is new
				err = g.discovery.checkNotReplaced(ctx)
			}
			if err == nil {
				err = g.Replica.Start(ctx)
			}
			if err != nil {
				return err
			}
		}
		if first {
			g.started = true
			g.wg.Go(func() { g.Forwarder.Run(ctx) })
			g.wg.Go(func() { g.discovery.run(ctx) })
		}
		if !cluster.MustJoin {
			return nil
		}
		if admitted, err := g.awaitAdmission(ctx, cluster); admitted || err != nil {
			return err
		}
	}
}

// awaitAdmission waits until the leader of a cluster lists this node, and then persists that the node has joined. It
// gives up if the cluster is dissolved, or after splitbrain.AdmissionTimeout.
func (g *Manager) awaitAdmission(ctx context.Context, cluster bootstrap.Result) (admitted bool, err error) {
	g.Log.Info("requesting to join cluster", "cluster", cluster.ClusterID, "at", cluster.Address)
	ctx, cancel := context.WithTimeout(ctx, splitbrain.AdmissionTimeout)
	defer cancel()
	for ctx.Err() == nil && !g.Peers.IsDissolved() {
		changed := g.Peers.LeaderChange.Wait()
		if v := g.Peers.View(); v != nil { // may come from a cluster that replaced the one we asked to join
			g.Log.Info("admitted to cluster", "cluster", v.Cluster)
			if err := g.Dir.SetJoined(v.Cluster); err != nil {
				return false, err
			}
			g.bootstrapper.MarkJoined(v.Cluster)
			return true, nil
		}
		select {
		case <-ctx.Done():
		case r := <-g.replaced:
			g.handleReplacement(r)
		case <-changed:
		case <-time.After(leaderlessSearchInterval):
		}
	}
	g.switchCluster("")
	return false, nil
}

// maintainRole starts and stops raft on this node as the leader decides. It returns when ctx is done, or when the
// cluster is permanently lost and this node has none of its data.
func (g *Manager) maintainRole(ctx context.Context) {
	ticker := time.NewTicker(roleCheckInterval)
	defer ticker.Stop()
	var saved time.Time
	for {
		if time.Since(saved) > savePeersInterval {
			saved = time.Now()
			g.Peers.Save(g.Dir, g.Log)
		}
		changed := g.Peers.Changed()
		if g.Peers.IsDissolved() && g.Replica.Instance() == nil {
			if _, last := g.Dir.StoredTermAndIndex(); last == 0 {
				return
			}
		}
		err := g.syncRole(ctx)
		if err != nil && ctx.Err() == nil {
			g.Stop(fmt.Errorf("change this node's role: %w", err))
		}
		select {
		case <-ctx.Done():
			return
		case reason := <-g.restart:
			if err := g.restartRaft(ctx, reason); err != nil && ctx.Err() == nil {
				g.Stop(fmt.Errorf("restart raft: %w", err))
			}
		case r := <-g.replaced:
			g.handleReplacement(r)
		case <-changed:
		case <-ticker.C:
		}
	}
}

// restartRaft restarts raft, unless this node has become a proxy in the meantime.
func (g *Manager) restartRaft(ctx context.Context, reason string) error {
	if g.Replica.Instance() == nil {
		return nil
	}
	g.Log.Error("restarting raft", "reason", reason)
	if err := g.Replica.Stop(ctx.Err() != nil); err != nil || ctx.Err() != nil {
		return err // a closing node keeps its state, so raft must not replay the log onto it
	}
	select {
	case <-g.restart: // discard a request that was meant for the stopped instance
	default:
	}
	return g.Replica.Start(ctx)
}

const (
	roleCheckInterval = time.Second
	savePeersInterval = 5 * time.Second // how often peers' progress is persisted, for rollback detection
)

// syncRole starts or stops raft on this node to match the leader's view of the cluster.
func (g *Manager) syncRole(ctx context.Context) error {
	if err := g.markLogInitialized(); err != nil {
		return err
	}
	view := g.Peers.View()
	if view == nil || ctx.Err() != nil {
		return nil
	}
	if len(view.Replaced) > len(g.Dir.Membership().Replaced) {
		if err := g.Dir.UpdateMembership(func(m *store.Membership) { m.Replaced = view.Replaced }); err != nil {
			return err
		}
		g.setCluster(view.Cluster)
	}
	m := g.Replica.Instance()
	listed := view.HasMember(g.Self.ID)
	switch {
	case listed && m == nil && !g.Self.Leaving.Load():
		if err := g.Dir.UpdateMembership(func(m *store.Membership) { m.Removed = false }); err != nil {
			return err
		}
		g.Log.Info("becoming a cluster member")
		return g.Replica.Start(ctx)
	case !listed && m != nil && g.wasRemoved(m, view):
		if g.Dir.CheckPresent() != nil {
			return fmt.Errorf("the data directory %s was deleted and the cluster has removed this node; "+
				"restart it to join as a new member", g.Dir.Path())
		}
		g.Log.Info("no longer a cluster member; continuing as a proxy")
		if err := g.Replica.Stop(ctx.Err() != nil); err != nil {
			return err
		}
		return g.Dir.UpdateMembership(func(m *store.Membership) { m.Removed = true })
	}
	return nil
}

// wasRemoved reports whether a cluster view that does not list this node is newer than this node's log. The log may
// be missing the entry that removed the node, and its last entries may never be committed. However, the leader of a
// later term has all committed entries, and within the leader's own term this node's entries are a prefix of the
// leader's.
func (g *Manager) wasRemoved(m *replica.Instance, view *peers.View) bool {
	c, _ := m.Configuration()
	if len(c.Servers) > 0 && !replica.Contains(c, raft.ServerID(g.Self.ID)) {
		return true
	}
	end := m.LogEnd()
	return end.Term < view.Term || end.Term == view.Term && view.Index != replica.PendingIndex && view.Index > end.Index
}

// markLogInitialized records in the data directory that this node has a log, and whether it has ever had peers. The
// node only reports its log to the leader afterward, so it never becomes a voter with a directory that could lose its
// log unnoticed.
func (g *Manager) markLogInitialized() error {
	m := g.Replica.Instance()
	if m == nil || m.Raft.LastIndex() == 0 {
		return nil
	}
	c, _ := m.Configuration()
	return g.Dir.UpdateMembership(func(m *store.Membership) {
		m.LogInitialized, m.HadPeers = true, m.HadPeers || len(c.Servers) > 1
	})
}

// replacement is a report that a cluster has been replaced by another.
type replacement struct {
	cluster string     // ID of the replaced cluster
	by      peer.Hello // a node of the new cluster
}

// handleReplacement handles the replacement of this node's cluster. A proxy joins the new cluster and notifies its
// clients that their holds are lost. A node that has a log from the old cluster stops, because it must neither join
// the new cluster with that log nor revive the old one.
func (g *Manager) handleReplacement(r replacement) {
	by := r.by
	if r.cluster != g.Self.Cluster() {
		return // this node has switched clusters since the report
	}
	if _, last := g.Dir.StoredTermAndIndex(); g.Replica.Instance() != nil || last > 0 {
		g.Stop(g.splitBrainError(splitbrain.Replacement, by))
		return
	}
	g.Log.Error("cluster was replaced; joining the new cluster and dropping all locks held through this node",
		"cluster", r.cluster, "by", by.ClusterID)
	if err := g.Dir.SwitchCluster(by.ClusterID, by.Ancestors); err != nil {
		g.Stop(fmt.Errorf("switch to replacement cluster: %w", err))
		return
	}
	g.bootstrapper.MarkJoined(by.ClusterID)
	g.switchCluster(by.ClusterID)
	g.OnClusterReplaced()
}
