package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// getCluster returns the group as this node last knew it, so that the call works during an outage.
func getCluster(q *call) *problem {
	s, p := clusterStatus(q)
	if p != nil {
		return p
	}
	q.index(s.AppliedIndex)
	return q.reply(&api.Cluster{
		ID: orNull(s.ClusterID), Name: orNull(s.ClusterName), Members: convert(s.Members, member),
		RaftLeader: raftLeader(&s), Term: s.Term,
		CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, FailureTolerance: s.FailureTolerance,
		FeatureLevel: uint32(s.Level),
		Node: api.Self{Name: s.Name, ID: s.ID, Role: orNull(string(s.Role)), Version: orNull(q.api.config.Version),
			DataDir: orNull(q.api.config.DataDir), Troubles: s.Troubles},
		Health: api.Health{State: string(s.Health.State), Says: s.Health.Says, Grants: s.Health.Grants, Causes: s.Health.Causes,
			Notes: s.Health.Notes},
	})
}

func getRaftLeader(q *call) *problem {
	s, p := clusterStatus(q)
	if p != nil {
		return p
	}
	q.index(s.AppliedIndex)
	if s.Leader == nil {
		return &problem{code: raftnode.NoLeader, detail: "this sidecar knows of no Raft leader now"}
	}
	return q.reply(&api.RaftLeader{RaftLeader: raftLeader(&s), Term: s.Term})
}

func clusterStatus(q *call) (raftnode.Status, *problem) {
	if q.v.given.has(pConsistency) && q.v.consistency != locks.Local {
		return raftnode.Status{}, &problem{code: api.InvalidConsistency, param: "consistency",
			detail: "this call says what the sidecar last knew, so it can only be local; /readyz?quorum=1 asks for a Raft leader now"}
	}
	return q.api.node.Status(), nil
}

func memberRef(m *raftnode.Member) api.MemberRef {
	return api.MemberRef{Name: m.Name, ID: m.ID, Address: orNull(m.Address)}
}

func member(m *raftnode.Member) api.Member {
	out := api.Member{MemberRef: memberRef(m), Role: string(m.Role), Zone: orNull(m.Zone), Healthy: m.Healthy,
		Version: orNull(m.Release)}
	if m.LastContact >= 0 {
		out.LastContact = new(millis(m.LastContact))
	}
	return out
}

func raftLeader(s *raftnode.Status) *api.MemberRef {
	if s.Leader == nil {
		return nil
	}
	return new(memberRef(s.Leader))
}

// administers returns a problem unless the caller is an administrator of the whole group. A key for only
// some names is not sufficient. command does the same as the call.
func (q *call) administers(what, command string) *problem {
	switch {
	case !q.admin:
		return &problem{code: api.Forbidden, detail: "only administrators change the " + what +
			": use the socket admin.sock in the sidecar's data directory, or " + command}
	case !q.key.ReachesAll():
		return q.outOfReach(what)
	}
	return nil
}

// changeLimits changes the limits that are given, and returns those in effect. Lower limits only refuse
// new leases.
func changeLimits(q *call) *problem {
	if p := q.administers("limits of the group", "sidelock limits"); p != nil {
		return p
	}
	if least := q.api.node.MinTTL(); q.v.given.has(pMinTTL) && q.v.minTTL < least {
		return wrongValue(pMinTTL, fmt.Sprintf("the --raft-timing of this group needs at least %v", least))
	}
	out, p := q.do(lease.Command{Op: lease.OpConfigure, Settings: &lease.Settings{MinTTL: q.v.minTTL,
		MaxLeases: q.v.maxLeases, MaxBytes: q.v.maxStateMiB << 20}})
	if p != nil {
		return p
	}
	now := api.Limits{MaxLeases: out.Settings.MaxLeases, MaxStateMiB: out.Settings.MaxBytes >> 20,
		MinTTL: millis(out.Settings.MinTTL)}
	if q.v.given != 0 {
		q.api.log.Info("limits changed", "max_leases", now.MaxLeases, "max_state_mib", now.MaxStateMiB,
			"min_ttl", out.Settings.MinTTL, "key", q.key.Name)
	}
	return q.reply(&now)
}

// removeMember removes a member from the group for an administrator. It is meant for members that
// have failed permanently. A member that is still running continues as an agent.
func removeMember(q *call) *problem {
	if p := q.administers("members of the group", "sidelock remove"); p != nil {
		return p
	}
	id := q.gin.Param("id")
	if lease.ValidName(id) != nil { // sidecars never generate such an ID
		return &problem{code: api.NoSuchMember}
	}
	gone := memberByID(q.api.node, id) // read before the removal, because afterwards it is no longer listed
	ctx, cancel := context.WithTimeout(q.r.Context(), RemoveTimeout)
	defer cancel()
	q.proposed = true
	if err := q.api.node.RemoveMember(ctx, id); err != nil {
		return notRemoved(q, err)
	}
	if q.auditLog != nil {
		q.auditLog.Info("member_removed", "member", gone.Name, "id", id)
	}
	q.api.log.Info("member removed", "id", id, "name", gone.Name, "role", string(gone.Role), "key", q.key.Name)
	return q.reply(&api.Removed{
		State: "removed", MemberRef: memberRef(&gone), Role: orNull(string(gone.Role)), Healthy: gone.Healthy,
	})
}

// memberByID returns the member with this ID as this sidecar knows it. For an unknown member it
// sets only the ID and the name.
func memberByID(n Cluster, id string) raftnode.Member {
	for _, m := range n.Status().Members {
		if m.ID == id {
			return m
		}
	}
	return raftnode.Member{Sidecar: raftnode.Sidecar{ID: id, Name: id}}
}

func notRemoved(q *call, err error) *problem {
	for refusal, code := range map[error]lease.Code{
		raftnode.ErrNoSuchMember: api.NoSuchMember, raftnode.ErrIsAgent: api.NotAMember, raftnode.ErrLastVoter: api.LastVoter,
		raftnode.ErrNoMajority: api.NoMajorityLeft,
	} {
		if errors.Is(err, refusal) {
			return &problem{code: code}
		}
	}
	return q.failed(err)
}
