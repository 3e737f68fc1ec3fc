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
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// removalRequest is an administrator's request to the leader to remove a member.
type removalRequest struct {
	requestedAt           time.Time
	validThroughBootCount uint64 // the request is void once the node's boot count exceeds this; a restarted node may rejoin
}

// StartLeaving asks the leader to replace this node, and not to make it a member again. It does not wait.
func (m *Manager) StartLeaving() {
	m.Self.UpdateStatus(func(s *peer.NodeStatus) { s.Leaving = true })
	m.Forwarder.PingNow()
}

// Leave gracefully removes this node from the Raft configuration. See raftnode.Node.Leave.
func (m *Manager) Leave(ctx context.Context) error {
	m.StartLeaving()
	start := time.Now()
	if err := Poll(ctx, func() bool { return m.canExitAfterLeave(start) }); err != nil {
		return fmt.Errorf(
			"failed to leave the cluster: %w; the cluster will remove this node after it has been unreachable for a while",
			context.Cause(ctx))
	}
	return nil
}

// Poll calls the given function once per pollInterval until the function returns true. Poll returns ctx.Err() if ctx is
// done first.
func Poll(ctx context.Context, done func() bool) error {
	ticker := time.NewTicker(pollInterval)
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
	pollInterval           = 20 * time.Millisecond
	proxyReconnectTimeout  = time.Second      // how long the last voter waits for a disconnected proxy
	memberReconnectTimeout = 10 * time.Second // the same for a member, which may be restarting, or a leaving node
	removeMemberTimeout    = 10 * time.Second // timeout for removing a member at an administrator's request
	removalRequestTTL      = time.Minute      // how long a removed member is kept from becoming a member again
)

// canExitAfterLeave reports whether this node, which began to leave at time start, can exit now.
//
// A member normally waits until the cluster has removed it, which makes it a proxy. A proxy waits until the
// leader knows that it is leaving, because the leader might otherwise add it as a non-voter.
//
// Two kinds of member cannot wait for their removal. A non-voter that has no leader exits after
// liveness.UnreachableTimeout. The last voter dissolves the cluster and exits once no other node needs it.
func (m *Manager) canExitAfterLeave(start time.Time) bool {
	respondedAt, sentAt := m.Peers.LastPong()
	inst := m.Replica.Instance()
	if inst == nil {
		isRestarting := m.Dir.Membership().IsMember() // a member that is restarting raft
		return !isRestarting && (m.Forwarder.IsLeaderless() || sentAt.After(start))
	}
	if !inst.CountsTowardQuorum() && m.Forwarder.IsLeaderless() {
		return time.Since(respondedAt) > liveness.UnreachableTimeout // the next leader will remove this non-voter
	}
	c, index := inst.Configuration()
	if len(c.Servers) > 1 && time.Since(start) < memberReconnectTimeout {
		return false // another member may be restarting, and could take over
	}
	return index <= inst.CommitIndex() && replica.CountVoters(c) == 1 && m.Replica.IsRaftLeader() &&
		m.Peers.DissolveClusterUnless(func() bool { return m.isNeededByOtherNodes(c) }) && m.proxiesKnowOfDissolution()
}

// proxiesKnowOfDissolution reports whether all connected proxies have learned from their regular pings that the cluster
// is dissolved. After proxyReconnectTimeout it returns true in any case.
func (m *Manager) proxiesKnowOfDissolution() bool {
	if m.dissolvedAt.IsZero() {
		m.dissolvedAt = time.Now()
	}
	if time.Since(m.dissolvedAt) >= proxyReconnectTimeout {
		return true
	}
	for _, p := range m.Peers.All() {
		if p.ForwardConn.OpenConns > 0 && !p.ForwardConn.LastPing.After(m.dissolvedAt) {
			return false
		}
	}
	return true
}

// isNeededByOtherNodes reports whether the last voter must keep running for the sake of another node. That is the
// case if a connected node could take over as voter, or is itself still leaving. A node that has just
// disconnected counts too, because it may reconnect to learn that it was removed, or to keep serving its clients.
func (m *Manager) isNeededByOtherNodes(c raft.Configuration) bool {
	for id, p := range m.Peers.All() {
		linger := proxyReconnectTimeout
		isMember := replica.ContainsServer(c, raft.ServerID(id))
		if isMember || p.ForwardConn.Leaving && !p.ForwardConn.StoppedGracefully {
			linger = memberReconnectTimeout
		}
		if (p.ForwardConn.OpenConns > 0 || time.Since(p.ForwardConn.LastPing) < linger) &&
			(p.ForwardConn.Leaving || isMember || !p.ForwardConn.Meta.ProxyOnly) {
			return true
		}
	}
	return false
}

// LeavingDependents implements raftnode.Node.LeavingDependents.
func (m *Manager) LeavingDependents() (names []string) {
	inst := m.Replica.Instance()
	if inst == nil || !m.Replica.IsRaftLeader() {
		return nil
	}
	if c, _ := inst.Configuration(); replica.CountVoters(c) != 1 {
		return nil
	}
	for id, p := range m.Peers.All() {
		if p.ForwardConn.OpenConns > 0 && p.ForwardConn.Leaving {
			names = append(names, m.Peers.DescribeNode(id).Name)
		}
	}
	slices.Sort(names)
	return names
}

// isRemovalRequested reports whether an administrator requested a member's removal within the last removalRequestTTL,
// and the member has not restarted since.
func (m *Manager) isRemovalRequested(id string) bool {
	v, ok := m.removalRequests.Load(id)
	if !ok {
		return false
	}
	req := v.(removalRequest)
	return time.Since(req.requestedAt) < removalRequestTTL && m.Peers.Get(id).Incarnation.BootCount <= req.validThroughBootCount
}

// RemoveMember returns these errors in addition to [replica.Error]. Their strings must not change, because they are
// sent to other nodes, which may run another release.
const (
	ErrNoSuchMember    forward.RequestRejectedError = "no_such_member"
	ErrNotMember       forward.RequestRejectedError = "not_a_member"
	ErrLastVoter       forward.RequestRejectedError = "last_voter"
	ErrWouldLoseQuorum forward.RequestRejectedError = "would_lose_quorum"
)

// RemoveMember asks the leader to remove a member from the Raft configuration. See raftnode.Node.RemoveMember.
func (m *Manager) RemoveMember(ctx context.Context, id string) error {
	for maybeApplied := false; ; {
		changed := m.Peers.LeaderChange.Changed()
		err := m.tryRemoveMember(ctx, id)
		rejection, isRejected := errors.AsType[forward.RequestRejectedError](err)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, replica.ErrNotApplied):
			maybeApplied = true
		case maybeApplied && (rejection == ErrNoSuchMember || rejection == ErrNotMember):
			return nil // an earlier attempt removed it
		case isRejected && !maybeApplied:
			return rejection
		}
		if replica.AwaitRetry(ctx, m.shutdownCtx, changed) == nil {
			continue
		}
		if maybeApplied {
			return &replica.Error{
				Code:   replica.CodeOutcomeUnknown,
				Detail: "the member may or may not have been removed; check GET /v1/cluster and retry",
				Err:    err,
			}
		}
		return &replica.Error{
			Code:   replica.CodeNoLeader,
			Detail: "timed out trying to reach the Raft leader; see GET /v1/cluster",
			Err:    err,
		}
	}
}

// tryRemoveMember makes one attempt to have the leader remove a member. If the error does not wrap replica.ErrNotApplied,
// the outcome is unknown.
func (m *Manager) tryRemoveMember(ctx context.Context, id string) error {
	if m.Replica.ActiveLeaderTerm() != nil {
		return m.RemoveMemberAsLeader(ctx, id)
	}
	conn, err := m.Forwarder.LeaderConn()
	if err != nil {
		return err
	}
	return conn.RemoveMember(ctx, id)
}

// RemoveMemberAsLeader handles a removal request on the leader and waits until the reconciler has removed the member. If
// the error does not wrap replica.ErrNotApplied, the outcome is unknown. After an error, the reconciler starts no
// further changes for this request.
func (m *Manager) RemoveMemberAsLeader(ctx context.Context, id string) error {
	l := m.Replica.ActiveLeaderTerm()
	if l == nil {
		return replica.ErrNotLeader
	}
	if err := m.checkRemovable(l, id); err != nil {
		return err
	}
	m.Log.Info("removing a member at an administrator's request", "id", id, "name", m.Peers.NameOf(id))
	req := removalRequest{time.Now(), math.MaxUint64}
	removed := false
	m.removalRequests.Store(id, req)
	ctx, cancel := context.WithTimeout(ctx, removeMemberTimeout)
	defer cancel()
	err := Poll(ctx, func() bool {
		c, index := l.Instance.Configuration()
		removed = l.IsCurrent() && !replica.ContainsServer(c, raft.ServerID(id)) && index <= l.Instance.CommitIndex()
		return removed || !l.IsCurrent()
	})
	if err != nil || !removed {
		m.removalRequests.CompareAndDelete(id, req) // leave a later request in place
		return errors.New("the member may or may not have been removed")
	}
	m.removalRequests.CompareAndSwap(id, req, removalRequest{req.requestedAt, m.Peers.Get(id).Incarnation.BootCount})
	return nil
}

// checkRemovable returns an error if a member cannot be removed.
func (m *Manager) checkRemovable(l *replica.LeaderTerm, id string) error {
	c, _ := l.Instance.Configuration()
	i := slices.IndexFunc(c.Servers, func(s raft.Server) bool { return string(s.ID) == id })
	if i < 0 {
		if p := m.Peers.Get(id); p.IsRecentlyConnected() {
			return ErrNotMember
		}
		return ErrNoSuchMember
	}
	if c.Servers[i].Suffrage != raft.Voter {
		return nil
	}
	if replica.CountVoters(c) == 1 {
		return ErrLastVoter
	}
	rest := replica.ConfigChange{Kind: "removed", ID: raft.ServerID(id)}.ApplyTo(c.Servers)
	if !l.VerifyQuorum(rest, 2*m.Timing.LeaderLeaseTimeout) {
		if !l.IsCurrent() {
			return replica.ErrNotLeader // the voters have another leader
		}
		return ErrWouldLoseQuorum
	}
	return nil
}
