package membership

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/autopilot"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// reconciler changes the cluster's membership, one server at a time, until it matches the [autopilot.Config]. It runs
// on the leader for one term. [autopilot.Decide] makes the decisions, using the health information gathered in
// health.go.
//
// hashicorp/raft uses a configuration as soon as it is appended, so if the new voters do not respond, the cluster
// becomes permanently unavailable. Health information can be seconds old. Each change therefore waits until a quorum
// of the resulting voters has acknowledged a request sent after the decision. The voters have two leader lease
// periods to respond: one for the heartbeat in progress and one for the next. raft must then start the change
// immediately or not at all; otherwise a stall of the leader's disk could make the acknowledgments stale.
type reconciler struct {
	*Manager
	term *replica.LeaderTerm

	failedDials    map[string]failedDial          // last failed dial to each eligible proxy
	memberHealth   map[raft.ServerID]memberHealth // health of each member of the configuration
	logSamples     []logSample                    // recent samples of the leader's log, oldest first
	upgrade        autopilot.Upgrade              // progress toward the next feature level
	upgradeAt      time.Time                      // when upgrade was computed; zero if never
	limitReached   string                         // the limit that the cluster last reached
	limitReachedAt time.Time                      // when it was last reached
}

const (
	reconcileInterval   = 500 * time.Millisecond
	configChangeTimeout = 5 * time.Second  // wait for a configuration change to commit
	limitReachedTTL     = 3 * time.Second  // how long the cluster is still reported as full
	deadVoterTimeout    = 5 * time.Second  // a voter that is unreachable this long is replaced
	RemoveTimeout       = 15 * time.Minute // a non-voter that is unreachable this long is removed
)

func (r *reconciler) run(ctx context.Context) {
	ticker := time.NewTicker(reconcileInterval)
	defer ticker.Stop()
	for {
		// Make consecutive changes without waiting for the ticker, because an intermediate even number of voters
		// tolerates fewer failures.
		for r.reconcile(ctx) {
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// reconcile publishes the cluster view, then makes the next change, if one is due. It reports
// whether it made a change.
func (r *reconciler) reconcile(ctx context.Context) bool {
	c, index := r.term.Instance.Configuration()
	members := r.observe(c)
	if view := r.buildView(); view != nil {
		r.Peers.UpdateView(view)
		r.raiseLevel(ctx)
	}
	if ctx.Err() != nil || !r.term.IsCurrent() || index > r.term.Instance.Committed() {
		return false
	}
	step := autopilot.Decide(r.autopilotConfig(), members, r.eligibleProxies(c))
	for _, next := range configChanges(step) {
		if r.apply(ctx, c, index, next) {
			return true
		}
	}
	if step.Transfer {
		r.Log.Info("transferring Raft leadership because this node will stop voting")
		r.Replica.TransferLeadership(ctx)
	}
	return false
}

// buildView returns the cluster as seen by this leader. It returns nil while a configuration change is uncommitted,
// because other nodes act on the view.
func (r *reconciler) buildView() *peers.View {
	m := r.term.Instance
	c, index := m.Configuration()
	if index > m.Committed() {
		return nil
	}
	v := &peers.View{Cluster: r.Self.Cluster(), Term: r.term.Term, Index: index, Leader: r.Self.ID,
		MinTTL: int64(r.Timing.MinTTL), Level: uint32(r.Replica.Level()), Replaced: r.Self.Replaced(),
		Nodes: r.Peers.DescribeMembers(c), Epoch: r.clusterEpoch()}
	for i, s := range v.Nodes {
		seen := r.memberHealth[raft.ServerID(s.ID)]
		v.Nodes[i].Health = seen.status
		if len(seen.flaps) > toleratedFlaps {
			v.Nodes[i].Flaps = len(seen.flaps)
		}
	}
	for id, p := range r.Peers.All() {
		if p.Conn.Open > 0 && !replica.Contains(c, raft.ServerID(id)) {
			v.Nodes = append(v.Nodes, r.Peers.Describe(id))
		}
	}
	v.Upgrade = r.nextLevel(v).Truncated()
	v.Full = r.recentlyReachedLimit()
	v.Seal()
	return v
}

// nextLevel updates and returns the progress toward the next feature level. A new leader continues from the last
// view, so that a leader change does not restart the waiting period.
func (r *reconciler) nextLevel(v *peers.View) autopilot.Upgrade {
	now := time.Now()
	if last := r.Peers.View(); r.upgradeAt.IsZero() && last != nil {
		r.upgrade, r.upgradeAt = last.Upgrade, now
	}
	levels := map[string]uint32{}
	for _, s := range v.Nodes {
		if other, ok := levels[s.Name]; !ok || s.Level < other {
			levels[s.Name] = s.Level
		}
	}
	r.upgrade, r.upgradeAt = autopilot.NextUpgrade(v.Level, levels, r.upgrade, now.Sub(r.upgradeAt)), now
	return r.upgrade
}

func (r *reconciler) raiseLevel(ctx context.Context) {
	if !r.upgrade.IsDue() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.Port.WithRTT(configChangeTimeout))
	defer cancel()
	if err := r.term.RaiseFeatureLevel(ctx, lease.Level(r.upgrade.Level)); err != nil {
		r.Log.Warn("failed to raise feature level; retrying", "err", err)
		return
	}
	r.Log.Info("raised feature level; earlier releases can no longer read this cluster's data",
		"level", r.upgrade.Level, "release", lease.Level(r.upgrade.Level).Release())
}

// recentlyReachedLimit returns the limit that is causing the cluster to reject new leases, or "" if there is none.
// The result persists for limitReachedTTL, because a cluster at its limit briefly has capacity whenever a lease is
// released, until the next client takes it.
func (r *reconciler) recentlyReachedLimit() string {
	r.Replica.Read(func(s *lease.State) {
		if full := s.LimitReached(); full != "" {
			r.limitReached, r.limitReachedAt = full, time.Now()
		}
	})
	if time.Since(r.limitReachedAt) > limitReachedTTL {
		return ""
	}
	return r.limitReached
}

// clusterEpoch returns the cluster's current epoch. If this leader does not know of one, it starts a new one: in that
// case both this node and the previous leader have restarted since the last epoch.
func (r *reconciler) clusterEpoch() peer.Epoch {
	if v := r.Peers.View(); v != nil && v.Epoch.ID != "" {
		return v.Epoch
	}
	return peer.Epoch{ID: rand.Text(), StartedAt: time.Now().UnixMilli()}
}

// autopilotConfig returns the desired state of the cluster, according to the leader's flags.
func (r *reconciler) autopilotConfig() autopilot.Config {
	return autopilot.Config{Voters: r.Self.Meta.Voters, NonVoters: r.Self.Meta.NonVoters,
		DeadTimeout: max(deadVoterTimeout, 3*r.Timing.Election), StuckTimeout: 5 * r.maxLag(),
		RemoveTimeout: RemoveTimeout, EphemeralTimeout: splitbrain.EphemeralTimeout}
}

// configChanges lists the changes in a step, in the order in which they are attempted.
func configChanges(s autopilot.Step) []replica.ConfigChange {
	list := []replica.ConfigChange{
		{Kind: "promoted", ID: raft.ServerID(s.Promote)},
		{Kind: "demoted", ID: raft.ServerID(s.Demote)},
		{Kind: "added", ID: raft.ServerID(s.Add)},
	}
	for _, id := range s.Remove {
		list = append(list, replica.ConfigChange{Kind: "removed", ID: raft.ServerID(id)})
	}
	return slices.DeleteFunc(list, func(c replica.ConfigChange) bool { return c.ID == "" })
}

// apply makes one change, based on the configuration at index, and waits until it is committed.
func (r *reconciler) apply(ctx context.Context, c raft.Configuration, index uint64, next replica.ConfigChange) bool {
	if next.Kind == "added" && !r.canDial(ctx, string(next.ID)) {
		return false
	}
	log := r.Log.With("change", next.Kind, "id", next.ID, "name", r.Peers.NameOf(string(next.ID)))
	if !r.hasQuorumAfter(next, c.Servers) {
		log.Debug("postponing membership change; no quorum of the resulting voters is reachable")
		return false
	}
	if next.Kind == "added" && !r.mayJoin(string(next.ID)) {
		return false
	}
	log.Info("changing cluster membership")
	ctx, cancel := context.WithTimeout(ctx, r.Port.WithRTT(configChangeTimeout))
	defer cancel()
	if err := r.term.ChangeConfig(ctx, next, index); err != nil {
		log.Warn("failed to change cluster membership; retrying", "err", err)
		return false
	}
	r.OnConfigChange(next.Kind)
	switch next.Kind {
	case "added":
		delete(r.memberHealth, next.ID) // it may have been a member before, with stale health data
	case "removed":
		r.term.Instance.Transport.RemovePeer(next.ID)
	}
	return true
}

const (
	dialCheckTimeout = time.Second     // kept short because the dial delays other membership changes
	minDialBackoff   = 5 * time.Second // doubles after each failed dial
	maxDialBackoff   = time.Minute
)

type failedDial struct {
	at      time.Time
	backoff time.Duration // delay before the next attempt
}

// canDial reports whether the leader can connect to a node that could become a member. A node behind a firewall or
// NAT may be unreachable, in which case it remains a proxy.
func (r *reconciler) canDial(ctx context.Context, id string) bool {
	to := r.Peers.Get(id)
	dialing, cancel := context.WithTimeout(ctx, r.Port.WithRTT(dialCheckTimeout))
	defer cancel()
	a := probe.Send(dialing, r.Port, to.Address, bootstrap.Status{})
	if a.Err == nil && a.Hello.NodeID == id {
		delete(r.failedDials, id)
		return true
	}
	last := r.failedDials[id].backoff
	if last == 0 && ctx.Err() == nil {
		r.Log.Warn("failed to reach peer port of prospective member; it remains a proxy",
			"id", id, "name", to.Name, "addr", to.Address, "answered", a.Hello.NodeID, "err", a.Err)
	}
	r.failedDials[id] = failedDial{time.Now(), min(max(minDialBackoff, 2*last), maxDialBackoff)}
	return false
}

// hasQuorumAfter reports whether a quorum of the voters that would result from a change is responding right now. A
// member being promoted must respond itself; if it does not, another non-voter may be available.
func (r *reconciler) hasQuorumAfter(next replica.ConfigChange, servers []raft.Server) bool {
	timeout := 2 * r.Timing.LeaderLease
	if next.Kind == "promoted" && !r.term.VerifyQuorum([]raft.Server{{ID: next.ID, Suffrage: raft.Voter}}, timeout) {
		return false
	}
	return r.term.VerifyQuorum(next.ApplyTo(servers), timeout)
}
