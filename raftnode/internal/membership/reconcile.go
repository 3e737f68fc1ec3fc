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

// reconciler changes the members of the group, one at a time, until they match [autopilot.Want]. It
// runs on the Raft leader and ends with its term. The rule is [autopilot.Decide]; health.go provides
// its input.
//
// hashicorp/raft uses a configuration as soon as it is appended. If the voters of a new
// configuration do not answer, the group stops for good. The known health of members can be seconds
// old. Therefore each change waits until a majority of the resulting voters has answered a request
// that was sent after the decision. The voters have two leader leases to answer: one for the
// heartbeat in progress, one for the next. Raft starts the change at once or not at all. Otherwise
// the answers could be stale after a stall of the leader's disk.
type reconciler struct {
	*Group
	leadership *replica.Leadership

	unreached map[string]failedDial         // the last one of a sidecar that could join
	seen      map[raft.ServerID]observation // the members of the configuration
	ends      []endAt                       // of the leader's log lately, oldest first
	upgrade   autopilot.Upgrade             // what the next feature level waits for
	upgradeAt time.Time                     // when that was determined; zero: it was not
	full      string                        // the limit that the group had reached
	fullAt    time.Time                     // at this time
}

const (
	reconcileEvery = 500 * time.Millisecond
	changeTimeout  = 5 * time.Second  // for committing a change of the configuration
	fullFor        = 3 * time.Second  // a group counts as full for this long
	deadAfter      = 5 * time.Second  // a voter that is silent for this long is replaced
	RemoveAfter    = 15 * time.Minute // a spare that is silent for this long is removed
)

func (r *reconciler) run(ctx context.Context) {
	ticker := time.NewTicker(reconcileEvery)
	defer ticker.Stop()
	for {
		// An even number of voters survives fewer failures, so the next change follows at once.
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
	c, index := r.leadership.Member.Configuration()
	all := r.observe(c)
	if view := r.view(); view != nil {
		r.Peers.Learn(view)
		r.raiseLevel(ctx)
	}
	if ctx.Err() != nil || !r.leadership.Current() || index > r.leadership.Member.Committed() {
		return false
	}
	step := autopilot.Decide(r.want(), all, r.agents(c))
	for _, next := range changes(step) {
		if r.apply(ctx, c, index, next) {
			return true
		}
	}
	if step.Transfer {
		r.Log.Info("transferring Raft leadership, because this node will stop voting")
		r.Replica.HandOver(ctx)
	}
	return false
}

// view returns the group as seen by this Raft leader. It returns nil while a change of the
// configuration is not committed, because other nodes act on the view.
func (r *reconciler) view() *peers.View {
	m := r.leadership.Member
	c, index := m.Configuration()
	if index > m.Committed() {
		return nil
	}
	v := &peers.View{Cluster: r.Self.Cluster(), Term: r.leadership.Term, Index: index, Leader: r.Self.ID,
		MinTTL: int64(r.Timing.MinTTL), Level: uint32(r.Replica.Level()), Replaced: r.Self.Replaced(),
		Nodes: r.Peers.DescribeMembers(c), Run: r.lifeOfGroup()}
	for i, s := range v.Nodes {
		seen := r.seen[raft.ServerID(s.ID)]
		v.Nodes[i].Verdict = seen.verdict
		if len(seen.lost) > fewLosses {
			v.Nodes[i].Losses = len(seen.lost)
		}
	}
	for id, p := range r.Peers.All() {
		if p.Conn.Open > 0 && !replica.Contains(c, raft.ServerID(id)) {
			v.Nodes = append(v.Nodes, r.Peers.Describe(id))
		}
	}
	v.Upgrade = r.nextLevel(v).Coarse()
	v.Full = r.fullLately()
	v.Seal()
	return v
}

// nextLevel returns what the group waits for before it gets the next feature level. A new Raft leader goes
// on from the last view, so that a change of the leader does not start the day anew.
func (r *reconciler) nextLevel(v *peers.View) autopilot.Upgrade {
	now := time.Now()
	if last := r.Peers.View(); r.upgradeAt.IsZero() && last != nil {
		r.upgrade, r.upgradeAt = last.Upgrade, now
	}
	known := map[string]uint32{}
	for _, s := range v.Nodes {
		if other, twice := known[s.Name]; !twice || s.Level < other {
			known[s.Name] = s.Level
		}
	}
	r.upgrade, r.upgradeAt = autopilot.Next(v.Level, known, r.upgrade, now.Sub(r.upgradeAt)), now
	return r.upgrade
}

func (r *reconciler) raiseLevel(ctx context.Context) {
	if !r.upgrade.IsDue() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.Port.Within(changeTimeout))
	defer cancel()
	if err := r.leadership.Raise(ctx, lease.Level(r.upgrade.Level)); err != nil {
		r.Log.Warn("raising the feature level failed; trying again", "err", err)
		return
	}
	r.Log.Info("raised the feature level: earlier releases can no longer read the data of this group",
		"level", r.upgrade.Level, "release", lease.Level(r.upgrade.Level).Release())
}

// fullLately returns the limit of the group at which new leases are refused; "" if there is room. A group that stays
// near its limit has room for a moment after the end of each lease, which the next client takes.
func (r *reconciler) fullLately() string {
	r.Replica.Read(func(s *lease.State) {
		if full := s.Full(); full != "" {
			r.full, r.fullAt = full, time.Now()
		}
	})
	if time.Since(r.fullAt) > fullFor {
		return ""
	}
	return r.full
}

// lifeOfGroup returns the run of the group. This leader begins one if it knows of none: then it has started
// since, and so has the leader before it.
func (r *reconciler) lifeOfGroup() peer.Run {
	if v := r.Peers.View(); v != nil && v.Run.ID != "" {
		return v.Run
	}
	return peer.Run{ID: rand.Text(), Began: time.Now().UnixMilli()}
}

// want returns the desired state of the group, from the flags of its Raft leader.
func (r *reconciler) want() autopilot.Want {
	return autopilot.Want{Voters: r.Self.About.Voters, Spares: r.Self.About.Spares,
		DeadAfter: max(deadAfter, 3*r.Timing.Election), StuckAfter: 5 * r.maxLag(),
		RemoveAfter: RemoveAfter, EphemeralAfter: splitbrain.EphemeralAfter}
}

// changes lists the changes of a step in the order in which they are tried.
func changes(s autopilot.Step) []replica.Change {
	all := []replica.Change{
		{Kind: "promoted", ID: raft.ServerID(s.Promote)},
		{Kind: "demoted", ID: raft.ServerID(s.Demote)},
		{Kind: "added", ID: raft.ServerID(s.Add)},
	}
	for _, id := range s.Remove {
		all = append(all, replica.Change{Kind: "removed", ID: raft.ServerID(id)})
	}
	return slices.DeleteFunc(all, func(c replica.Change) bool { return c.ID == "" })
}

// apply makes one change, based on the configuration at index, and waits until it is committed.
func (r *reconciler) apply(ctx context.Context, c raft.Configuration, index uint64, next replica.Change) bool {
	if next.Kind == "added" && !r.reaches(ctx, string(next.ID)) {
		return false
	}
	log := r.Log.With("change", next.Kind, "id", next.ID, "name", r.Peers.NameOf(string(next.ID)))
	if !r.supported(next, c.Servers) {
		log.Debug("postponing a membership change: too few of the resulting voters answer")
		return false
	}
	if next.Kind == "added" && !r.mayJoin(string(next.ID)) {
		return false
	}
	log.Info("changing the members")
	ctx, cancel := context.WithTimeout(ctx, r.Port.Within(changeTimeout))
	defer cancel()
	if err := r.leadership.Change(ctx, next, index); err != nil {
		log.Warn("the change of the members failed; trying again", "err", err)
		return false
	}
	r.Changed(next.Kind)
	switch next.Kind {
	case "added":
		delete(r.seen, next.ID) // it may have been a member before, and silent since
	case "removed":
		r.leadership.Member.Transport.Forget(next.ID)
	}
	return true
}

const (
	reachWithin = time.Second     // for a dial, which delays other changes of the members
	reachAgain  = 5 * time.Second // the pause after a dial that failed; it doubles each time
	reachSeldom = time.Minute     // the longest pause
)

type failedDial struct {
	at    time.Time
	pause time.Duration // before the next one
}

// reaches reports whether the Raft leader can connect to a sidecar that could become a member. A sidecar
// behind a firewall or NAT can be unreachable. It then stays an agent.
func (r *reconciler) reaches(ctx context.Context, id string) bool {
	to := r.Peers.Get(id)
	dialing, cancel := context.WithTimeout(ctx, r.Port.Within(reachWithin))
	defer cancel()
	a := probe.Send(dialing, r.Port, to.Address, bootstrap.Status{})
	if a.Err == nil && a.Hello.NodeID == id {
		delete(r.unreached, id)
		return true
	}
	last := r.unreached[id].pause
	if last == 0 && ctx.Err() == nil {
		r.Log.Warn("a sidecar cannot become a member, because this Raft leader does not reach its peer port; "+
			"it stays an agent", "id", id, "name", to.Name, "addr", to.Address, "answered", a.Hello.NodeID, "err", a.Err)
	}
	r.unreached[id] = failedDial{time.Now(), min(max(reachAgain, 2*last), reachSeldom)}
	return false
}

// supported reports whether a majority of the voters after a change answers now. A new voter must
// answer itself. If it does not, another spare may be available.
func (r *reconciler) supported(next replica.Change, servers []raft.Server) bool {
	within := 2 * r.Timing.LeaderLease
	if next.Kind == "promoted" && !r.leadership.Answered([]raft.Server{{ID: next.ID, Suffrage: raft.Voter}}, within) {
		return false
	}
	return r.leadership.Answered(next.Result(servers), within)
}
