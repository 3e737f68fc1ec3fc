package membership

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

const (
	SearchEvery  = 5 * time.Second // while a Raft leader is known; see also lookEvery
	lookEvery    = bootstrap.DefaultStableFor / 2
	searchAgain  = 100 * time.Millisecond // while no Raft leader is known
	findWithin   = 250 * time.Millisecond // for a new answer of DNS
	probesAtOnce = 16                     // addresses that are probed at the same time
	newFor       = time.Minute            // in its group: a sidecar looks every lookEvery
	maxMet       = 64                     // groups that are remembered
	rivalFor     = 3 * SearchEvery        // after the last sign of it, another group is reported
)

// discovery looks for the other sidecars: every SearchEvery, after a failed dial, and every searchAgain
// while no Raft leader is known. It finds members that have moved, the Raft leader, and other groups.
// Members, and all sidecars that are new in the group, also look every lookEvery for new nodes, which
// then join instead of founding a second group (see package bootstrap).
//
// The fields belong to the goroutine of run, except lost and callers.
type discovery struct {
	*Group
	lost      replica.Notifier // a peer could not be reached
	joined    time.Time        // when this node found itself in the group, or started in it
	lastLed   time.Time        // when this node last had a Raft leader
	lastHeard time.Time        // when a member of this cluster last answered, or there was a Raft leader

	taken     map[string]time.Time    // when an address last led to a node of a cluster: not probed for SearchEvery
	met       map[string]acquaintance // other groups by cluster ID, and runs of this one by their ID
	callers   chan peer.Hello         // who has probed this node since the last search
	rival     peer.Rival              // another group that was met
	rivalAt   time.Time               // at this time
	lastFault string                  // the last error that was logged
	reported  []string                // addresses of members, by the answers to the last search
}

func (d *discovery) run(ctx context.Context) {
	d.joined, d.lastHeard = time.Now(), time.Now()
	for {
		leaderless := d.Links.IsLeaderless()
		d.search(ctx, leaderless)
		select {
		case <-ctx.Done():
			return
		case <-time.After(searchAgain):
		}
		if leaderless {
			continue
		}
		pause := SearchEvery
		if d.Replica.Member() != nil || time.Since(d.joined) < newFor {
			pause = lookEvery
		}
		wait, cancel := context.WithTimeout(ctx, pause)
		d.await(wait, false, d.lost)
		if wait.Err() == nil { // a peer may have moved
			clear(d.taken)
		}
		cancel()
		d.lastLed, d.lastHeard = time.Now(), time.Now()
		if d.Replica.Member() != nil { // it hears of the next one from raft: probes would delay the election
			election, cancel := context.WithTimeout(ctx, d.Timing.Heartbeat)
			d.await(election, true, nil)
			cancel()
		}
	}
}

// await returns when ctx ends, when wake has a value, or when this node finds or loses a Raft
// leader.
func (d *discovery) await(ctx context.Context, leaderless bool, wake <-chan struct{}) {
	for {
		changed := d.Peers.LeaderChange.Wait()
		pause := d.Links.LeaderLasts()
		if (pause <= 0) != leaderless {
			return
		}
		if leaderless {
			pause = forward.PingEvery // nothing reports that a silent leader answers again
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
			return
		case <-changed:
		case <-time.After(pause):
		}
	}
}

// search probes the known addresses and evaluates the answers. leaderless means that no Raft leader
// is known.
func (d *discovery) search(ctx context.Context, leaderless bool) {
	mine := d.Self.Cluster()
	if mine == "" || d.Peers.HasEnded() {
		d.joined, d.lastHeard = time.Now(), time.Now()
		return // no group has taken this node in, so it looks for another (bootstrap.Founder)
	}
	var strangers []string
	for range len(d.callers) {
		if h := <-d.callers; h.ClusterID == mine { // perhaps of a copy, which this node does not find
			d.meet(ctx, other{Hello: h}, splitbrain.Facts{})
		} else if h.ClusterID != "" {
			strangers = append(strangers, h.Address)
		}
	}
	addresses := d.addresses(ctx, leaderless, strangers)
	probing, cancel := context.WithTimeout(ctx, d.Port.Within(probe.Timeout))
	defer cancel()
	go func() {
		d.await(probing, leaderless, nil)
		cancel()
	}()
	asked, others := time.Now(), map[string]other{}
	term := uint64(0) // of the latest Raft leader that was reported
	d.reported = nil
	for a := range d.ask(probing, addresses) {
		if a.Err != nil || a.Hello.ClusterID == "" || mine != d.Self.Cluster() { // it may have turned to another group
			continue
		}
		d.taken[a.Addr] = asked
		if a.Hello.ClusterID != mine {
			others[a.Hello.ClusterID] = others[a.Hello.ClusterID].with(a, d.Self.ID)
		} else if d.meet(ctx, other{Hello: a.Hello}, splitbrain.Facts{}) == splitbrain.Same {
			d.learn(a)
			if leaderless { // do not wait for unreachable addresses: the leader may change meanwhile
				d.Peers.Probed(a.Hello.NodeID, asked)
				if l := a.Report.Leader; l != nil && l.Term > term {
					term = l.Term
					if l.ID != d.Self.ID && d.Peers.SetHint(l) {
						d.Peers.LeaderChange.Send()
					}
				}
				time.AfterFunc(d.Links.LeaderTimeout(), cancel)
			}
		}
	}
	rival := "" // runs in the place of this group, which has no Raft leader: `sidelock recover` reads that
	for _, o := range others {
		if leaderless && o.led {
			rival = o.ClusterID
		}
		d.noteRival(o, d.meet(ctx, o, d.facts(o, len(others) == 1)))
	}
	if time.Since(d.rivalAt) > rivalFor {
		d.rival = peer.Rival{}
	}
	d.Self.Change(func(c *peer.Condition) { c.Rival = d.rival })
	if rival != "" || !leaderless {
		_ = d.Dir.Update(func(m *store.Membership) { m.OtherGroup = rival }) // a failure stops the node
	}
	d.meet(ctx, other{}, d.facts(other{}, false))
}

// addresses returns where to look for sidecars, strangers among them. While there is a Raft leader, it omits the
// sidecars that the leader hears, because each probe costs a TLS handshake.
func (d *discovery) addresses(ctx context.Context, leaderless bool, strangers []string) []string {
	all, faults := d.find(ctx)
	all = append(all, strangers...)
	if err := errors.Join(faults...); err != nil && err.Error() != d.lastFault && ctx.Err() == nil {
		d.lastFault = err.Error()
		d.Log.Warn("not all of --join can be looked up; going on with what is known", "err", err)
	}
	members := d.Peers.MemberAddresses()
	if len(members) == 0 {
		members = d.Peers.Addresses() // of the group that this one has replaced by a recovery
	}
	all = append(all, members...)
	maps.DeleteFunc(d.taken, func(_ string, at time.Time) bool { return time.Since(at) >= SearchEvery })
	if leaderless {
		return append(all, d.reported...)
	}
	return slices.DeleteFunc(all, func(a string) bool { return !d.taken[a].IsZero() || d.Peers.IsHeardAt(a) })
}

// learn evaluates the answer of a node of this cluster.
func (d *discovery) learn(a probe.Answer) {
	if v := d.Peers.View(); a.Report.Leader != nil || v != nil && v.HasMember(a.Hello.NodeID) ||
		v == nil && a.Hello.Life.LastIndex > 0 {
		d.lastHeard = time.Now()
	}
	for _, member := range a.Report.Members {
		d.reported = append(d.reported, member.Address)
	}
	if said := a.Report.Health.Says; said != "" {
		d.Peers.Told(a.Hello.Name, said)
	}
}

// Unreachable starts a search soon, because a peer could not be dialed. If the peer refuses this node for
// good, Unreachable stops the node. If the peer refuses it as a copy, or for its cluster name, and no Raft
// leader is known, Unreachable reports that: the leader can be the original itself. If one is known, its
// own answer counts. Other peers also refuse, for up to 3 s, a node that was restarted after a power cut.
func (g *Group) Unreachable(id string, err error) {
	if g.refusedForGood(err) {
		return
	}
	refused, ok := errors.AsType[*peer.HelloError](err)
	told := ok && (refused.Code == peer.CodeTwin && !refused.Ours ||
		refused.Code == peer.CodeClusterName && refused.Peer.NodeID == id)
	if told && g.Links.Leader() == "" && g.Links.Refusal() == "" {
		g.Links.NoteRefusal(id, err)
	}
	g.discovery.lost.Notify()
}

// serve answers the probe of another sidecar. If the group has ended, it does not: new nodes must not
// ask this group to take them in.
func (d *discovery) serve(conn net.Conn, h peer.Hello) {
	select {
	case d.callers <- h:
	default:
	}
	if d.Peers.HasEnded() {
		return
	}
	probe.Serve(d.Port, conn, func(theirs bootstrap.Status) probe.Report { return d.report(d.founder.Answer(theirs)) })
}

// report completes this node's answer to a probe.
func (d *discovery) report(mine bootstrap.Status) probe.Report {
	r := probe.Report{Status: mine}
	if d.Self.Joined.Load() {
		r.Health = d.Health()
	}
	if mine.Phase == bootstrap.Joined {
		r.Members = map[string]bootstrap.Label{}
		for id, e := range d.Peers.Members() {
			if len(r.Members) < bootstrap.MaxMembers {
				r.Members[id] = bootstrap.Label{Name: e.Name, Address: e.Address}
			}
		}
	}
	// Report only the leader that raft knows: a hint from another node could circulate forever.
	if m := d.Replica.Member(); m != nil {
		if _, id := m.Raft.LeaderWithID(); id != "" {
			l := d.Peers.Describe(string(id))
			r.Leader = &probe.Leader{ID: l.ID, Name: l.Name, Address: l.Address, Term: d.Links.Term()}
		}
	}
	return r
}
