package membership

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// removal is what an administrator has asked this node, the Raft leader, to do with a member.
type removal struct {
	began time.Time
	boot  uint64 // the last one to which it applies: who starts a sidecar again wants it back
}

// Leave removes this node from Raft's configuration, see raftnode.Node.Leave.
func (g *Group) Leave(ctx context.Context) error {
	g.Self.Leaving.Store(true)
	g.Links.PingNow()
	began := time.Now()
	if err := Poll(ctx, func() bool { return g.mayStop(began) }); err != nil {
		return fmt.Errorf("leave the group: %w; the others will remove this node when it has been gone for a while", err)
	}
	return nil
}

// Poll calls done every pollEvery. It returns when done returns true, or an error when ctx ends.
func Poll(ctx context.Context, done func() bool) error {
	ticker := time.NewTicker(pollEvery)
	defer ticker.Stop()
	for !done() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

const (
	pollEvery     = 20 * time.Millisecond
	leaveAnyway   = 2 * time.Second  // without a Raft leader, a node that does not vote leaves after this time
	leaveLinger   = time.Second      // how long the last voter waits for a sidecar that has disconnected
	returnLinger  = 10 * time.Second // the same for a member, which has all data and may be restarting
	removeTimeout = 10 * time.Second // for removing a member at an administrator's request
	removalLasts  = time.Minute      // how long that member counts as leaving, and then stays an agent
)

// mayStop reports whether this node can end. The group first removes a member, which makes it an
// agent. There are two exceptions: the last voter, and a member without a vote while there is no
// Raft leader. An agent can end when the leader knows that it leaves. Otherwise the leader could
// make it a spare.
func (g *Group) mayStop(began time.Time) bool {
	answered, asked := g.Peers.LeaderAnswer()
	m := g.Replica.Member()
	if m == nil {
		isRestarting := g.Dir.Membership().IsMember() // raft, on a member
		return !isRestarting && (g.Links.IsLeaderless() || asked.After(began))
	}
	if !m.MayVote() && g.Links.IsLeaderless() {
		return time.Since(answered) > leaveAnyway // the next Raft leader removes a spare that has left
	}
	c, index := m.Configuration()
	return index <= m.Committed() && replica.CountVoters(c) == 1 && m.IsRaftLeader() &&
		g.Peers.EndUnless(func() bool { return g.successors(c) }) && g.haveAgentsHeard()
}

// haveAgentsHeard reports whether all connected agents know that the group has ended. They ping every
// forward.PingEvery.
func (g *Group) haveAgentsHeard() bool {
	if g.ended.IsZero() {
		g.ended = time.Now()
	}
	if time.Since(g.ended) >= leaveLinger {
		return true
	}
	for _, p := range g.Peers.All() {
		if p.Conn.Open > 0 && !p.Conn.Pinged.After(g.ended) {
			return false
		}
	}
	return true
}

// successors reports whether another connected sidecar could become a voter, or is still leaving. It
// also counts one that was connected lately: it may reconnect to learn of its removal.
func (g *Group) successors(c raft.Configuration) bool {
	for id, p := range g.Peers.All() {
		linger, isMember := leaveLinger, replica.Contains(c, raft.ServerID(id))
		if isMember {
			linger = returnLinger
		}
		if (p.Conn.Open > 0 || time.Since(p.Conn.Pinged) < linger) && (p.Conn.Leaving || isMember || !p.Conn.About.Agent) {
			return true
		}
	}
	return false
}

// isRemoved reports whether an administrator has asked to remove a member within removalLasts, and it has not
// been started again since.
func (g *Group) isRemoved(id string) bool {
	v, ok := g.removals.Load(id)
	if !ok {
		return false
	}
	asked := v.(removal)
	return time.Since(asked.began) < removalLasts && g.Peers.Get(id).Life.Boot <= asked.boot
}

// The errors of Remove beside *Error. Sidecars of other releases compare these texts.
const (
	ErrNoSuchMember forward.RefusedError = "no_such_member"
	ErrIsAgent      forward.RefusedError = "not_a_member"
	ErrLastVoter    forward.RefusedError = "last_voter"
	ErrNoMajority   forward.RefusedError = "no_majority_left"
)

// Remove removes a member from Raft's configuration, through the Raft leader, see
// raftnode.Node.RemoveMember.
func (g *Group) Remove(ctx context.Context, id string) error {
	for begun := false; ; {
		changed := g.Peers.LeaderChange.Wait()
		err := g.removeOnce(ctx, id)
		refused, isRefused := errors.AsType[forward.RefusedError](err)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, replica.ErrNotApplied):
			begun = true
		case begun && (refused == ErrNoSuchMember || refused == ErrIsAgent):
			return nil // an earlier try removed it
		case isRefused && !begun:
			return refused
		}
		if replica.AwaitRetry(ctx, g.closing, changed) == nil {
			continue
		}
		if begun {
			return &replica.Error{Code: replica.OutcomeUnknown,
				Detail: "the member may or may not have been removed; see GET /v1/cluster, and repeat the call", Err: err}
		}
		return &replica.Error{Code: replica.NoLeader,
			Detail: "no Raft leader could be reached in time; see GET /v1/cluster", Err: err}
	}
}

// removeOnce asks the Raft leader to remove a member. An error wraps replica.ErrNotApplied, or the
// outcome is unknown.
func (g *Group) removeOnce(ctx context.Context, id string) error {
	if g.Replica.Leading() != nil {
		return g.RemoveHere(ctx, id)
	}
	l, err := g.Links.Conn()
	if err != nil {
		return err
	}
	return l.Remove(ctx, id)
}

// RemoveHere removes a member for another sidecar, which has asked this node, the Raft leader. It waits
// until the reconciler has done that. An error wraps replica.ErrNotApplied, or the outcome is unknown.
// Then the reconciler begins nothing more for this call.
func (g *Group) RemoveHere(ctx context.Context, id string) error {
	l := g.Replica.Leading()
	if l == nil {
		return replica.ErrNotLeader
	}
	if err := g.check(l, id); err != nil {
		return err
	}
	g.Log.Info("removing a member at an administrator's request", "id", id, "name", g.Peers.NameOf(id))
	asked, removed := removal{time.Now(), math.MaxUint64}, false
	g.removals.Store(id, asked)
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	err := Poll(ctx, func() bool {
		c, index := l.Member.Configuration()
		removed = l.Current() && !replica.Contains(c, raft.ServerID(id)) && index <= l.Member.Committed()
		return removed || !l.Current()
	})
	if err != nil || !removed {
		g.removals.CompareAndDelete(id, asked) // another call may have begun later
		return errors.New("the member may or may not have been removed")
	}
	g.removals.CompareAndSwap(id, asked, removal{asked.began, g.Peers.Get(id).Life.Boot})
	return nil
}

// check returns why a member cannot be removed; nil if it can.
func (g *Group) check(l *replica.Leadership, id string) error {
	c, _ := l.Member.Configuration()
	i := slices.IndexFunc(c.Servers, func(s raft.Server) bool { return string(s.ID) == id })
	if i < 0 {
		if p := g.Peers.Get(id); p.IsPresent() {
			return ErrIsAgent
		}
		return ErrNoSuchMember
	}
	if c.Servers[i].Suffrage != raft.Voter {
		return nil
	}
	if replica.CountVoters(c) == 1 {
		return ErrLastVoter
	}
	rest := replica.Change{Kind: "removed", ID: raft.ServerID(id)}.Result(c.Servers)
	if !l.Answered(rest, 2*g.Timing.LeaderLease) {
		if !l.Current() {
			return replica.ErrNotLeader // the voters have another leader
		}
		return ErrNoMajority
	}
	return nil
}
