package membership

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/store"
)

// Run joins a cluster and maintains this node's role in it until ctx is done. If the node is a proxy and its cluster is
// permanently lost, Run goes back to finding or bootstrapping a cluster.
func (m *Manager) Run(ctx context.Context) {
	defer m.wg.Wait()
	for former := ""; ctx.Err() == nil; {
		err := m.join(ctx)
		if err == nil {
			if former != "" && former != m.Self.ClusterID() {
				m.OnClusterReplaced()
			}
			m.Self.Joined.Store(true)
			m.maintainRole(ctx)
			former = m.Self.ClusterID()
		}
		if err == nil && ctx.Err() == nil {
			m.Log.Warn("cluster is permanently gone; discovering or bootstrapping a new one", "cluster", former)
			m.Self.Joined.Store(false)
			m.switchCluster("")
			err = m.bootstrapper.RetractPromise()
		}
		if err != nil && ctx.Err() == nil {
			m.StopNode(fmt.Errorf("join cluster: %w", err))
			return
		}
	}
}

// switchCluster moves this node to another cluster. If cluster is empty, the node goes back to searching for one.
func (m *Manager) switchCluster(cluster string) {
	m.setCluster(cluster)
	m.Peers.Reset()
	m.Peers.LeaderChange.NotifyAll()
}

// join blocks until this node has bootstrapped, joined or rejoined a cluster.
func (m *Manager) join(ctx context.Context) error {
	if err := m.discovery.ensureNoOtherClusterAfterRecovery(ctx); err != nil {
		return err
	}
	for {
		first := !m.backgroundStarted
		cluster, err := m.bootstrapper.Run(ctx)
		if err != nil {
			return err
		}
		m.learnAddresses(cluster.Members)
		m.setCluster(cluster.ClusterID)
		if !cluster.MustJoin && m.Dir.Membership().IsMember() {
			if first { // otherwise the cluster is new
				err = m.discovery.ensureClusterNotReplaced(ctx)
			}
			if err == nil {
				err = m.Replica.Start(ctx)
			}
			if err != nil {
				return err
			}
		}
		if first {
			m.backgroundStarted = true
			m.wg.Go(func() { m.Forwarder.Run(ctx) })
			m.wg.Go(func() { m.discovery.run(ctx) })
		}
		if !cluster.MustJoin {
			return nil
		}
		if admitted, err := m.awaitJoin(ctx, cluster); admitted || err != nil {
			return err
		}
	}
}

// awaitJoin waits until the leader of a cluster includes this node in its cluster view, and then persists that the
// node has joined. It gives up if the cluster is dissolved, or after splitbrain.JoinTimeout.
func (m *Manager) awaitJoin(ctx context.Context, cluster bootstrap.Result) (admitted bool, err error) {
	m.Log.Info("requesting to join cluster", "cluster", cluster.ClusterID, "at", cluster.Address)
	ctx, cancel := context.WithTimeout(ctx, splitbrain.JoinTimeout)
	defer cancel()
	for ctx.Err() == nil {
		changed := m.Peers.ViewOrConnChanged() // before both checks, so that no change is missed
		if m.Peers.IsClusterDissolved() {
			break
		}
		if v := m.Peers.View(); v != nil { // may come from a cluster that replaced the one we asked to join
			m.Log.Info("admitted to cluster", "cluster", v.ClusterID)
			if err := m.Dir.SetJoinedCluster(v.ClusterID); err != nil {
				return false, err
			}
			m.bootstrapper.MarkJoined(v.ClusterID)
			return true, nil
		}
		select {
		case <-ctx.Done():
		case r := <-m.clusterReplacedReports:
			m.switchClusterOrStop(r)
		case <-changed:
		}
	}
	m.switchCluster("")
	return false, nil
}

// maintainRole starts and stops raft on this node as the leader decides. It returns when ctx is done, or when the
// cluster is permanently lost and this node has none of its data.
func (m *Manager) maintainRole(ctx context.Context) {
	ticker := time.NewTicker(roleCheckInterval)
	defer ticker.Stop()
	var saving atomic.Bool
	for {
		changed := m.Peers.ViewOrConnChanged()
		if m.Peers.IsSaveDue() && saving.CompareAndSwap(false, true) {
			m.wg.Go(func() { // a slow disk must not delay a change of role
				defer saving.Store(false)
				m.Peers.Save(ctx, m.Dir, m.Log)
			})
		}
		if m.Peers.IsClusterDissolved() && m.Replica.Instance() == nil {
			if _, last := m.Dir.StoredTermAndIndex(); last == 0 {
				return
			}
		}
		err := m.syncRaftWithRole(ctx)
		if err != nil && ctx.Err() == nil {
			m.StopNode(fmt.Errorf("change this node's role: %w", err))
		}
		select {
		case <-ctx.Done():
			return
		case reason := <-m.raftRestartRequests:
			if err := m.restartRaft(ctx, reason); err != nil && ctx.Err() == nil {
				m.StopNode(fmt.Errorf("restart raft: %w", err))
			}
		case r := <-m.clusterReplacedReports:
			m.switchClusterOrStop(r)
		case <-changed:
		case <-ticker.C:
		}
	}
}

// restartRaft restarts raft, unless this node has become a proxy in the meantime.
func (m *Manager) restartRaft(ctx context.Context, reason string) error {
	if m.Replica.Instance() == nil {
		return nil
	}
	m.Log.Error("restarting raft", "reason", reason)
	if err := m.Replica.Stop(ctx.Err() != nil); err != nil || ctx.Err() != nil {
		return err // a closing node keeps its state, so raft must not replay the log onto it
	}
	select {
	case <-m.raftRestartRequests: // discard a request that was meant for the stopped instance
	default:
	}
	return m.Replica.Start(ctx)
}

const roleCheckInterval = time.Second

// syncRaftWithRole starts or stops raft on this node to match the leader's view of the cluster.
func (m *Manager) syncRaftWithRole(ctx context.Context) error {
	if err := m.markLogInitialized(); err != nil {
		return err
	}
	view := m.Peers.View()
	if view == nil || ctx.Err() != nil {
		return nil
	}
	if len(view.ReplacedClusterIDs) > len(m.Dir.Membership().PreviousClusterIDs) {
		if err := m.Dir.UpdateMembership(func(stored *store.Membership) {
			stored.PreviousClusterIDs = view.ReplacedClusterIDs
		}); err != nil {
			return err
		}
		m.setCluster(view.ClusterID)
	}
	inst := m.Replica.Instance()
	listed := view.HasMember(m.Self.ID)
	switch {
	case listed && inst == nil && !m.Self.Status().Leaving:
		if err := m.Dir.UpdateMembership(func(stored *store.Membership) { stored.RemovedFromCluster = false }); err != nil {
			return err
		}
		m.Log.Info("becoming a cluster member")
		return m.Replica.Start(ctx)
	case !listed && inst != nil && m.viewConfirmsRemoval(inst, view):
		if m.Dir.CheckNotDeleted() != nil {
			return fmt.Errorf("the data directory %s was deleted and the cluster has removed this node. "+
				"To fix: restart it to join as a new member", m.Dir.Path())
		}
		m.Log.Info("no longer a cluster member; continuing as a proxy")
		if err := m.Replica.Stop(ctx.Err() != nil); err != nil {
			return err
		}
		return m.Dir.UpdateMembership(func(stored *store.Membership) { stored.RemovedFromCluster = true })
	}
	return nil
}

// viewConfirmsRemoval reports whether this node has really been removed from the cluster, given a view that does not list
// it as a member. The view might instead be older than the change that added this node.
//
// The node was removed if its own Raft configuration omits it, or if the view is newer than its log. The second
// test is needed because the node may never receive the entry that removed it.
//
// A view from a later term than the node's last entry is newer, because the leader of that term has all
// committed entries. Within the same term, the node's log is a prefix of the leader's, so the indexes can be
// compared.
func (m *Manager) viewConfirmsRemoval(inst *replica.Instance, view *clusterview.ClusterView) bool {
	c, _ := inst.Configuration()
	if len(c.Servers) > 0 && !replica.ContainsServer(c, raft.ServerID(m.Self.ID)) {
		return true
	}
	end := inst.LastLogPosition()
	return end.Term < view.Term ||
		end.Term == view.Term && view.ConfigIndex != replica.UncommittedConfigIndex && view.ConfigIndex > end.Index
}

// markLogInitialized records in the data directory that this node has a Raft log, and whether it has ever had
// peers. With that record, the node can detect at startup that its log has gone missing.
//
// The node does not report its log position to the leader until the record is written. It therefore becomes a voter
// only once it is able to detect the loss of its log.
func (m *Manager) markLogInitialized() error {
	inst := m.Replica.Instance()
	if inst == nil || inst.Raft.LastIndex() == 0 {
		return nil
	}
	c, _ := inst.Configuration()
	return m.Dir.UpdateMembership(func(stored *store.Membership) {
		stored.LogInitialized = true
		stored.HadPeers = stored.HadPeers || len(c.Servers) > 1
	})
}

// clusterReplacedReport is a report that a cluster has been replaced by another.
type clusterReplacedReport struct {
	replacedClusterID string     // ID of the replaced cluster
	newClusterHello   peer.Hello // a node of the new cluster
}

// switchClusterOrStop acts on a report that this node's cluster has been replaced by another one.
//
// A proxy without a log joins the new cluster and notifies its clients that their holds are lost. A node that
// has a log from the old cluster stops instead, because it must neither bring that log into the new cluster nor
// revive the old one.
func (m *Manager) switchClusterOrStop(r clusterReplacedReport) {
	by := r.newClusterHello
	if r.replacedClusterID != m.Self.ClusterID() {
		return // this node has switched clusters since the report
	}
	if _, last := m.Dir.StoredTermAndIndex(); m.Replica.Instance() != nil || last > 0 {
		m.StopNode(m.splitBrainError(splitbrain.OtherIsReplacement, by))
		return
	}
	m.Log.Error("cluster was replaced; joining the new cluster and dropping all locks held through this node",
		"cluster", r.replacedClusterID, "by", by.ClusterID)
	if err := m.Dir.SwitchCluster(by.ClusterID, by.ReplacedClusterIDs); err != nil {
		m.StopNode(fmt.Errorf("switch to replacement cluster: %w", err))
		return
	}
	m.bootstrapper.MarkJoined(by.ClusterID)
	m.switchCluster(by.ClusterID)
	m.OnClusterReplaced()
}
