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

// Run joins a group, and keeps the role of this node there, until ctx ends. If the group of an agent
// is gone for good, Run begins again.
func (g *Group) Run(ctx context.Context) {
	defer g.work.Wait()
	for former := ""; ctx.Err() == nil; {
		err := g.join(ctx)
		if err == nil {
			if former != "" && former != g.Self.Cluster() {
				g.Replaced()
			}
			g.Self.Joined.Store(true)
			g.keepRole(ctx)
			former = g.Self.Cluster()
		}
		if err == nil && ctx.Err() == nil {
			g.Log.Warn("the group of this agent is gone for good; looking for another, or founding one", "cluster", former)
			g.Self.Joined.Store(false)
			g.turnTo("")
			err = g.founder.Unbind()
		}
		if err != nil && ctx.Err() == nil {
			g.Stop(fmt.Errorf("join the group: %w", err))
			return
		}
	}
}

// turnTo makes this node belong to another cluster. If that is empty, the node looks for a group again.
func (g *Group) turnTo(cluster string) {
	g.belongTo(cluster)
	g.Peers.Reset()
	g.Peers.LeaderChange.Send()
}

// join returns when this node belongs to a group: it has founded, rejoined or joined one.
func (g *Group) join(ctx context.Context) error {
	if err := g.discovery.checkReplacedIsDown(ctx); err != nil {
		return err
	}
	for {
		first := !g.started
		group, err := g.founder.Form(ctx)
		if err != nil {
			return err
		}
		g.learnAddresses(group.Members)
		g.belongTo(group.ClusterID)
		if !group.Met && g.Dir.Membership().IsMember() {
			if first { // otherwise the group is new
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
			g.work.Go(func() { g.Links.Run(ctx) })
			g.work.Go(func() { g.discovery.run(ctx) })
		}
		if !group.Met {
			return nil
		}
		if taken, err := g.awaitAdmission(ctx, group); taken || err != nil {
			return err
		}
	}
}

// awaitAdmission waits until the Raft leader of a group lists this node, and stores that this node
// belongs to the group. It gives up if the group has ended, and after splitbrain.AdmissionTimeout.
func (g *Group) awaitAdmission(ctx context.Context, met bootstrap.Group) (taken bool, err error) {
	g.Log.Info("asking to be taken in by a group", "cluster", met.ClusterID, "at", met.Address)
	ctx, cancel := context.WithTimeout(ctx, splitbrain.AdmissionTimeout)
	defer cancel()
	for ctx.Err() == nil && !g.Peers.HasEnded() {
		changed := g.Peers.LeaderChange.Wait()
		if v := g.Peers.View(); v != nil { // another group may have replaced the one that this node has asked
			g.Log.Info("taken in by the group", "cluster", v.Cluster)
			if err := g.Dir.SetJoined(v.Cluster); err != nil {
				return false, err
			}
			g.founder.Adopted(v.Cluster)
			return true, nil
		}
		select {
		case <-ctx.Done():
		case r := <-g.replaced:
			g.handleReplacement(r)
		case <-changed:
		case <-time.After(searchAgain):
		}
	}
	g.turnTo("")
	return false, nil
}

// keepRole starts and stops raft on this node, as the group's Raft leader decides. It returns when ctx
// ends, or when this node has no data of its group, and the group is gone for good.
func (g *Group) keepRole(ctx context.Context) {
	ticker := time.NewTicker(roleEvery)
	defer ticker.Stop()
	var saved time.Time
	for {
		if time.Since(saved) > saveEvery {
			saved = time.Now()
			g.Peers.Save(g.Dir, g.Log)
		}
		changed := g.Peers.Changed()
		if g.Peers.HasEnded() && g.Replica.Member() == nil {
			if _, last := g.Dir.Reach(); last == 0 {
				return
			}
		}
		err := g.takeRole(ctx)
		if err != nil && ctx.Err() == nil {
			g.Stop(fmt.Errorf("change this node's role: %w", err))
		}
		select {
		case <-ctx.Done():
			return
		case why := <-g.restart:
			if err := g.restartMember(ctx, why); err != nil && ctx.Err() == nil {
				g.Stop(fmt.Errorf("restart raft: %w", err))
			}
		case r := <-g.replaced:
			g.handleReplacement(r)
		case <-changed:
		case <-ticker.C:
		}
	}
}

// restartMember restarts raft on this node, if the node has not become an agent meanwhile.
func (g *Group) restartMember(ctx context.Context, reason string) error {
	if g.Replica.Member() == nil {
		return nil
	}
	g.Log.Error("restarting raft", "reason", reason)
	if err := g.Replica.Stop(ctx.Err() != nil); err != nil || ctx.Err() != nil {
		return err // a closing node keeps its state, to which raft must not apply the log again
	}
	select {
	case <-g.restart: // the request was for the stopped raft
	default:
	}
	return g.Replica.Start(ctx)
}

const (
	roleEvery = time.Second
	saveEvery = 5 * time.Second // how often the progress of the other nodes is stored (guard 15)
)

// takeRole starts or stops raft on this node, according to the Raft leader's view of the group.
func (g *Group) takeRole(ctx context.Context) error {
	if err := g.noteLog(); err != nil {
		return err
	}
	r := g.Peers.View()
	if r == nil || ctx.Err() != nil {
		return nil
	}
	if len(r.Replaced) > len(g.Dir.Membership().Replaced) {
		if err := g.Dir.Update(func(m *store.Membership) { m.Replaced = r.Replaced }); err != nil {
			return err
		}
		g.belongTo(r.Cluster)
	}
	m := g.Replica.Member()
	listed := r.HasMember(g.Self.ID)
	switch {
	case listed && m == nil && !g.Self.Leaving.Load():
		if err := g.Dir.Update(func(m *store.Membership) { m.Retired = false }); err != nil {
			return err
		}
		g.Log.Info("this node is to be a member of the group")
		return g.Replica.Start(ctx)
	case !listed && m != nil && g.wasRemoved(m, r):
		if g.Dir.Missing() != nil {
			return fmt.Errorf("the data directory %s was deleted, and the group continues without this node: started again, it joins as a new member", g.Dir.Path())
		}
		g.Log.Info("this node is no longer a member of the group; it goes on as an agent")
		if err := g.Replica.Stop(ctx.Err() != nil); err != nil {
			return err
		}
		return g.Dir.Update(func(m *store.Membership) { m.Retired = true })
	}
	return nil
}

// wasRemoved reports whether a cluster view that does not list this node is newer than this node's
// log. The log may lack the entry that removed the node, and its last entries may never be
// committed. But the leader of a later term has all committed entries. Within the leader's own
// term, this node's entries are a prefix of the leader's.
func (g *Group) wasRemoved(m *replica.Member, r *peers.View) bool {
	c, _ := m.Configuration()
	if len(c.Servers) > 0 && !replica.Contains(c, raft.ServerID(g.Self.ID)) {
		return true
	}
	end := m.LogEnd()
	return end.Term < r.Term || end.Term == r.Term && r.Index != replica.Pending && r.Index > end.Index
}

// noteLog records in the data directory that this node has a log, and whether it is alone. The node
// reports its log to the Raft leader only after that. So it never votes with a directory that could
// lose its log unnoticed.
func (g *Group) noteLog() error {
	m := g.Replica.Member()
	if m == nil || m.Raft.LastIndex() == 0 {
		return nil
	}
	c, _ := m.Configuration()
	return g.Dir.Update(func(m *store.Membership) {
		m.Logged, m.Grown = true, m.Grown || len(c.Servers) > 1
	})
}

// replacement says that another cluster has replaced one.
type replacement struct {
	cluster string     // the replaced one
	by      peer.Hello // a node of the other one
}

// handleReplacement handles the replacement of this node's cluster. An agent joins the new cluster
// and tells its clients that their holds are lost. A node with a log of the old group stops: it
// must neither join the new group with that log nor revive the old group.
func (g *Group) handleReplacement(r replacement) {
	by := r.by
	if r.cluster != g.Self.Cluster() {
		return // this node has turned to another cluster since the report
	}
	if _, last := g.Dir.Reach(); g.Replica.Member() != nil || last > 0 {
		g.Stop(g.ending(splitbrain.Successor, by))
		return
	}
	g.Log.Error("the group of this agent was replaced by another; it turns to that one, and all that was held through it is lost",
		"cluster", r.cluster, "by", by.ClusterID)
	if err := g.Dir.Follow(by.ClusterID, by.Ancestors); err != nil {
		g.Stop(fmt.Errorf("turn to the cluster that replaced this one: %w", err))
		return
	}
	g.founder.Adopted(by.ClusterID)
	g.turnTo(by.ClusterID)
	g.Replaced()
}
