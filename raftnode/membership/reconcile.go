package membership

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/autopilot"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// reconciler changes the cluster's membership, one server at a time, until it matches the [autopilot.Config]. It
// runs on the leader for one term. [autopilot.Decide] makes the decisions, using the health information gathered
// in health.go.
//
// hashicorp/raft uses a configuration as soon as it is appended. If the new voters do not respond, the cluster
// therefore becomes permanently unavailable. The health information cannot rule that out, because it can be
// seconds old.
//
// Before each change, the reconciler sends a new request to the resulting voters and waits for a quorum of them
// to acknowledge it. It waits for two leader lease periods: one for the heartbeat in progress and one for the
// next. The change must then start immediately or not at all. If it were delayed, for example by a stalled disk
// on the leader, the acknowledgments would be out of date.
type reconciler struct {
	*Manager
	leaderTerm *replica.LeaderTerm
	startedAt  time.Time // when this node became the leader

	failedDials            map[string]failedDial          // last failed dial to each eligible proxy
	memberHealth           map[raft.ServerID]memberHealth // health of each member of the configuration
	logSamples             []logSample                    // recent samples of the leader's log, oldest first
	levelUpgrade           autopilot.FeatureLevelUpgrade  // progress toward the next feature level
	levelUpgradeComputedAt time.Time                      // when levelUpgrade was computed; zero if never
	limitReached           string                         // the limit that the cluster last reached
	limitReachedAt         time.Time                      // when it was last reached
}

const (
	reconcileInterval   = 500 * time.Millisecond
	configChangeTimeout = 5 * time.Second  // how long to wait for a configuration change to commit
	limitReachedTTL     = 3 * time.Second  // how long the cluster is reported as full after it last was
	DeadNonVoterTimeout = 15 * time.Minute // a non-voter that is unreachable this long is removed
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
	c, index := r.leaderTerm.Instance.Configuration()
	members := r.updateAllMemberHealth(c)
	if view := r.buildView(); view != nil {
		r.Peers.UpdateView(view)
		if at := r.Replica.LastQuorumContact(); r.leaderTerm.IsCurrent() { // otherwise it may be from a later term
			r.Peers.RecordQuorumContact(view.Version, at)
		}
		r.raiseFeatureLevelIfDue(ctx)
	}
	if ctx.Err() != nil || !r.leaderTerm.IsCurrent() || index > r.leaderTerm.Instance.CommitIndex() {
		return false
	}
	step := autopilot.Decide(r.autopilotConfig(), members, r.eligibleProxies(c))
	for _, next := range configChanges(step) {
		if r.applyConfigChange(ctx, c, index, next) {
			return true
		}
	}
	if step.TransferLeadership {
		r.Log.Info("transferring Raft leadership because this node will stop voting")
		r.Replica.TransferLeadership(ctx)
	}
	return false
}

// buildView returns the cluster as seen by this leader. It returns nil while a configuration change is uncommitted,
// because other nodes act on the view.
func (r *reconciler) buildView() *clusterview.ClusterView {
	inst := r.leaderTerm.Instance
	c, index := inst.Configuration()
	if index > inst.CommitIndex() {
		return nil
	}
	v := &clusterview.ClusterView{
		ClusterID:          r.Self.ClusterID(),
		Term:               r.leaderTerm.Term,
		ConfigIndex:        index,
		LeaderID:           r.Self.ID,
		MinTTL:             int64(r.Timing.MinTTL),
		FeatureLevel:       uint32(r.Replica.FeatureLevel()),
		ReplacedClusterIDs: r.Self.ReplacedClusterIDs(),
		Nodes:              r.Peers.DescribeMembers(c),
		UptimeEpoch:        r.clusterUptimeEpoch(),
		ListsSecrets:       true,
	}
	for i, s := range v.Nodes {
		seen := r.memberHealth[raft.ServerID(s.ID)]
		v.Nodes[i].Health = seen.status
		if len(seen.flapTimes) > maxUnreportedFlaps {
			v.Nodes[i].FlapCount = len(seen.flapTimes)
		}
	}
	v.Nodes = append(v.Nodes, r.describeProxies(c)...)
	v.Upgrade = r.updateLevelUpgrade(v).WithRoundedDuration()
	v.LimitReached = r.recentlyReachedLimit()
	v.SortAndSetVersion()
	return v
}

// describeProxies returns the view entries of the proxies that are connected to this leader.
//
// A new leader of a large cluster also keeps its predecessor's proxies while they reconnect. If it dropped them and
// added them back, it would have to send every entry to every node.
func (r *reconciler) describeProxies(c raft.Configuration) (proxies []*clusterview.Node) {
	isProxy := func(id string) bool { return !replica.ContainsServer(c, raft.ServerID(id)) }
	connected := r.Peers.Select(func(id string, p *peer.NodeState) bool { return p.ForwardConn.OpenConns > 0 && isProxy(id) })
	for id := range connected {
		proxies = append(proxies, r.Peers.DescribeProxy(id))
	}
	last := r.Peers.View()
	if !last.IsLarge() || time.Since(r.startedAt) > r.proxyRetention() {
		return proxies
	}
	for _, s := range last.Nodes {
		_, listed := connected[s.ID]
		if p := r.Peers.Get(s.ID); s.Role == clusterview.Proxy && isProxy(s.ID) && !listed && p.ForwardConn.LastPing.Before(r.startedAt) {
			proxies = append(proxies, s)
		}
	}
	return proxies
}

// proxyRetention returns how long after this leader's election a proxy that has not reconnected stays in the view. It
// allows for the time that proxies need to find the new leader. That time starts at the election, regardless of how
// long the cluster had no leader before.
func (r *reconciler) proxyRetention() time.Duration {
	return 6*time.Second + 4*r.Timing.ElectionTimeout
}

// updateLevelUpgrade updates and returns the progress toward the next feature level. A new leader continues from the last
// view, so that a leader change does not restart the waiting period.
func (r *reconciler) updateLevelUpgrade(v *clusterview.ClusterView) autopilot.FeatureLevelUpgrade {
	now := time.Now()
	if last := r.Peers.View(); r.levelUpgradeComputedAt.IsZero() && last != nil {
		r.levelUpgrade = last.Upgrade
		r.levelUpgradeComputedAt = now
	}
	levels := map[string]uint32{}
	for _, s := range v.Nodes {
		if other, ok := levels[s.Name]; !ok || s.MaxFeatureLevel < other {
			levels[s.Name] = s.MaxFeatureLevel
		}
	}
	r.levelUpgrade, r.levelUpgradeComputedAt = autopilot.ComputeUpgradeProgress(
		v.FeatureLevel, levels, r.levelUpgrade, now.Sub(r.levelUpgradeComputedAt)), now
	return r.levelUpgrade
}

func (r *reconciler) raiseFeatureLevelIfDue(ctx context.Context) {
	if !r.levelUpgrade.IsDue() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.PeerPort.WithRTTAllowance(configChangeTimeout))
	defer cancel()
	if err := r.leaderTerm.RaiseFeatureLevel(ctx, lease.FeatureLevel(r.levelUpgrade.TargetLevel)); err != nil {
		r.Log.Warn("failed to raise feature level; retrying", "err", err)
		r.raiseReconfigurationAlarm("raise the feature level")
		return
	}
	r.Log.Info("raised feature level; earlier releases can no longer read this cluster's data",
		"level", r.levelUpgrade.TargetLevel, "release", lease.FeatureLevel(r.levelUpgrade.TargetLevel).FirstRelease())
}

// recentlyReachedLimit returns the limit that is causing the cluster to reject new leases, or "" if there is
// none.
//
// A limit stays reported for limitReachedTTL after it was last reached. Otherwise the result would flap, because
// a full cluster briefly has capacity whenever a lease is released.
func (r *reconciler) recentlyReachedLimit() string {
	r.Replica.ReadState(func(s *lease.State) {
		if full := s.ReachedLimitDescription(); full != "" {
			r.limitReached = full
			r.limitReachedAt = time.Now()
		}
	})
	if time.Since(r.limitReachedAt) > limitReachedTTL {
		return ""
	}
	return r.limitReached
}

// clusterUptimeEpoch returns the ID of the period for which the cluster has been running continuously. A clone that is
// started from copied disks gets a different ID. Epochs are kept only in memory and passed on in the cluster view. If
// this leader has not received one since it started, it starts a new epoch.
func (r *reconciler) clusterUptimeEpoch() peer.UptimeEpoch {
	if v := r.Peers.View(); v != nil && v.UptimeEpoch.ID != "" {
		return v.UptimeEpoch
	}
	return peer.UptimeEpoch{ID: rand.Text(), StartedAt: time.Now().UnixMilli()}
}

// autopilotConfig returns the desired state of the cluster, according to the leader's flags.
func (r *reconciler) autopilotConfig() autopilot.Config {
	return autopilot.Config{
		Voters:                 r.Self.Meta.MaxVoters,
		NonVoters:              r.Self.Meta.NonVoters,
		DeadVoterTimeout:       r.Timing.DeadTimeout(),
		StuckVoterTimeout:      5 * r.maxLag(),
		DeadNonVoterTimeout:    DeadNonVoterTimeout,
		EphemeralRemoveTimeout: splitbrain.EphemeralMemberTimeout,
	}
}

// configChanges lists the changes in a step, in the order in which they are attempted.
func configChanges(s autopilot.Step) []replica.ConfigChange {
	list := []replica.ConfigChange{
		{Kind: "promoted", ID: raft.ServerID(s.Promote)},
		{Kind: "demoted", ID: raft.ServerID(s.Demote)},
		{Kind: "added", ID: raft.ServerID(s.AddAsNonVoter)},
	}
	for _, id := range s.Remove {
		list = append(list, replica.ConfigChange{Kind: "removed", ID: raft.ServerID(id)})
	}
	return slices.DeleteFunc(list, func(c replica.ConfigChange) bool { return c.ID == "" })
}

// applyConfigChange makes one change to the Raft configuration c, whose log index is given. It waits until the change
// is committed and reports whether it succeeded.
func (r *reconciler) applyConfigChange(ctx context.Context, c raft.Configuration, index uint64, next replica.ConfigChange) bool {
	if next.Kind == "added" && !r.canDial(ctx, string(next.ID)) {
		return false
	}
	log := r.Log.With("change", next.Kind, "id", next.ID, "name", r.Peers.NameOf(string(next.ID)))
	if !r.canStartChange(ctx, next, c.Servers) {
		log.Debug("postponing membership change because too few voters would be reachable afterward")
		return false
	}
	if next.Kind == "added" && !r.canBecomeMember(string(next.ID)) {
		return false
	}
	log.Info("changing cluster membership")
	ctx, cancel := context.WithTimeout(ctx, r.PeerPort.WithRTTAllowance(configChangeTimeout))
	defer cancel()
	if err := r.leaderTerm.ChangeConfig(ctx, next, index); err != nil {
		log.Warn("failed to change cluster membership; retrying", "err", err)
		r.raiseReconfigurationAlarm("change the cluster membership")
		return false
	}
	r.Self.Alarms.Clear(alarm.ReconfigurationFailed)
	r.OnConfigChange(next.Kind)
	switch next.Kind {
	case "added":
		delete(r.memberHealth, next.ID) // it may have been a member before, with stale health data
	case "removed":
		r.leaderTerm.Instance.Transport.RemovePeer(next.ID)
	}
	return true
}

func (r *reconciler) raiseReconfigurationAlarm(action string) {
	r.Self.Alarms.RaiseFor(alarm.ReconfigurationFailed, alarm.RecurrenceWindow,
		"as Raft leader, this node recently failed to "+action+"; if this persists, see its log for the reason")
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
	dialing, cancel := context.WithTimeout(ctx, r.PeerPort.WithRTTAllowance(dialCheckTimeout))
	defer cancel()
	a := probe.Send(dialing, r.PeerPort, to.Address, bootstrap.Status{})
	if a.Err == nil && a.Hello.NodeID == id {
		if _, failedBefore := r.failedDials[id]; failedBefore {
			r.Self.Alarms.Clear(alarm.ProxyUnreachable) // any other unreachable proxy raises it again
		}
		delete(r.failedDials, id)
		return true
	}
	last := r.failedDials[id].backoff
	if last == 0 && ctx.Err() == nil {
		r.Log.Warn("failed to reach peer port of prospective member; it remains a proxy",
			"id", id, "name", to.Name, "addr", to.Address, "responding_id", a.Hello.NodeID, "err", a.Err)
	}
	if ctx.Err() == nil {
		r.Self.Alarms.RaiseFor(alarm.ProxyUnreachable, 2*maxDialBackoff, to.Name+" cannot become a member because the Raft "+
			"leader cannot reach it at "+to.Address+"; open that port, correct its --peer-advertise, or give it --role proxy")
	}
	r.failedDials[id] = failedDial{time.Now(), min(max(minDialBackoff, 2*last), maxDialBackoff)}
	return false
}

// canStartChange reports whether a change that starts now would keep a quorum. If the leader's disk is stalled, it waits
// for the disk and verifies the quorum again. It does so only once, so that a disk that is always slow and busy does not
// prevent all changes.
func (r *reconciler) canStartChange(ctx context.Context, next replica.ConfigChange, servers []raft.Server) bool {
	if !r.verifyQuorumAfterChange(next, servers) {
		return false
	}
	stalled, err := r.leaderTerm.AwaitLogSync(ctx)
	if err != nil {
		return false
	}
	return !stalled || r.verifyQuorumAfterChange(next, servers)
}

// verifyQuorumAfterChange reports whether a quorum of the voters that would result from a change is responding right
// now. For a promotion, the promoted member must also respond. If it does not, it is better to promote another
// non-voter.
func (r *reconciler) verifyQuorumAfterChange(next replica.ConfigChange, servers []raft.Server) bool {
	timeout := 2 * r.Timing.LeaderLeaseTimeout
	if next.Kind == "promoted" && !r.leaderTerm.VerifyQuorum([]raft.Server{{ID: next.ID, Suffrage: raft.Voter}}, timeout) {
		return false
	}
	return r.leaderTerm.VerifyQuorum(next.ApplyTo(servers), timeout)
}
