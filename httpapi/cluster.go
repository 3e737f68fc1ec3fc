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

// getCluster returns this node's last known view of the cluster, so the endpoint also works during an outage.
func getCluster(req *request) *problem {
	s, p := clusterStatus(req)
	if p != nil {
		return p
	}
	req.setIndex(s.AppliedIndex)
	return req.reply(&api.Cluster{
		ID: orNull(s.ClusterID), Name: orNull(s.ClusterName), Members: mapSlice(s.Members, toMember),
		RaftLeader: toRaftLeader(&s), Term: s.Term,
		CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, FailureTolerance: s.FailureTolerance,
		FeatureLevel: uint32(s.Level),
		Node: api.NodeInfo{Name: s.Name, ID: s.ID, Role: orNull(string(s.Role)), Version: orNull(req.api.config.Version),
			DataDir: orNull(req.api.config.DataDir), Alarms: s.Alarms},
		Health: api.Health{State: string(s.Health.State), Message: s.Health.Message, Available: s.Health.Available, Causes: s.Health.Causes,
			Notes: s.Health.Notes},
	})
}

func getRaftLeader(req *request) *problem {
	s, p := clusterStatus(req)
	if p != nil {
		return p
	}
	req.setIndex(s.AppliedIndex)
	if s.Leader == nil {
		return &problem{code: raftnode.NoLeader, detail: "no Raft leader is currently known to this sidecar"}
	}
	return req.reply(&api.RaftLeaderResponse{RaftLeader: toRaftLeader(&s), Term: s.Term})
}

func clusterStatus(req *request) (raftnode.Status, *problem) {
	if req.params.given.has(pConsistency) && req.params.consistency != locks.Local {
		return raftnode.Status{}, &problem{code: api.CodeInvalidConsistency, param: "consistency",
			detail: "this endpoint returns the sidecar's last known state, so consistency must be local; " +
				"use /readyz?quorum=1 to check for a live Raft leader"}
	}
	return req.api.node.Status(), nil
}

func toMemberRef(m *raftnode.Member) api.MemberRef {
	return api.MemberRef{Name: m.Name, ID: m.ID, Address: orNull(m.Address)}
}

func toMember(m *raftnode.Member) api.Member {
	out := api.Member{MemberRef: toMemberRef(m), Role: string(m.Role), Zone: orNull(m.Zone), Healthy: m.Healthy,
		Version: orNull(m.Release)}
	if m.LastContact >= 0 {
		out.LastContact = new(millis(m.LastContact))
	}
	return out
}

func toRaftLeader(s *raftnode.Status) *api.MemberRef {
	if s.Leader == nil {
		return nil
	}
	return new(toMemberRef(s.Leader))
}

// requireClusterAdmin returns a problem unless the caller is an administrator of the whole cluster. A key that is
// limited to some prefixes is not sufficient. command is the equivalent CLI command, which the error suggests.
func (req *request) requireClusterAdmin(what, command string) *problem {
	switch {
	case !req.admin:
		return &problem{code: api.CodeForbidden, detail: "only administrators can change the " + what +
			"; use the admin.sock socket in the sidecar's data directory, or " + command}
	case !req.key.AllowsAllNames():
		return req.outOfScopeProblem(what)
	}
	return nil
}

// changeLimits updates the given limits and returns the limits now in effect. Lowering a limit only causes new leases
// to be rejected.
func changeLimits(req *request) *problem {
	if p := req.requireClusterAdmin("cluster limits", "sidelock limits"); p != nil {
		return p
	}
	if minTTL := req.api.node.MinTTL(); req.params.given.has(pMinTTL) && req.params.minTTL < minTTL {
		return invalidParam(pMinTTL, fmt.Sprintf("this cluster's --raft-timing requires at least %v", minTTL))
	}
	out, p := req.execute(lease.Command{Op: lease.OpConfigure, Settings: &lease.Settings{MinTTL: req.params.minTTL,
		MaxLeases: req.params.maxLeases, MaxBytes: req.params.maxStateMiB << 20}})
	if p != nil {
		return p
	}
	current := api.Limits{MaxLeases: out.Settings.MaxLeases, MaxStateMiB: out.Settings.MaxBytes >> 20,
		MinTTL: millis(out.Settings.MinTTL)}
	if req.params.given != 0 {
		req.api.log.Info("limits changed", "max_leases", current.MaxLeases, "max_state_mib", current.MaxStateMiB,
			"min_ttl", out.Settings.MinTTL, "key", req.key.Name)
	}
	return req.reply(&current)
}

// removeMember removes a member from the cluster at an administrator's request. It is intended for members that have
// failed permanently. A removed member that is still running continues as a proxy.
func removeMember(req *request) *problem {
	if p := req.requireClusterAdmin("cluster membership", "sidelock remove"); p != nil {
		return p
	}
	id := req.gin.Param("id")
	if lease.ValidateName(id) != nil { // sidecars never generate such an ID
		return &problem{code: api.CodeNoSuchMember}
	}
	removed := memberByID(req.api.node, id) // look it up first; it is no longer listed after the removal
	ctx, cancel := context.WithTimeout(req.httpReq.Context(), RemoveTimeout)
	defer cancel()
	req.proposed = true
	if err := req.api.node.RemoveMember(ctx, id); err != nil {
		return removeErrToProblem(req, err)
	}
	if req.auditLog != nil {
		req.auditLog.Info("member_removed", "member", removed.Name, "id", id)
	}
	req.api.log.Info("member removed", "id", id, "name", removed.Name, "role", string(removed.Role), "key", req.key.Name)
	return req.reply(&api.RemoveMemberResponse{
		State: "removed", MemberRef: toMemberRef(&removed), Role: orNull(string(removed.Role)), Healthy: removed.Healthy,
	})
}

// memberByID returns this node's view of the member with the given ID. For an unknown member, only the ID and name
// are set.
func memberByID(n Cluster, id string) raftnode.Member {
	for _, m := range n.Status().Members {
		if m.ID == id {
			return m
		}
	}
	return raftnode.Member{Node: raftnode.Sidecar{ID: id, Name: id}}
}

func removeErrToProblem(req *request, err error) *problem {
	for target, code := range map[error]lease.Code{
		raftnode.ErrNoSuchMember: api.CodeNoSuchMember, raftnode.ErrIsProxy: api.CodeNotAMember, raftnode.ErrLastVoter: api.CodeLastVoter,
		raftnode.ErrWouldLoseQuorum: api.CodeWouldLoseQuorum,
	} {
		if errors.Is(err, target) {
			return &problem{code: code}
		}
	}
	return req.errToProblem(err)
}
