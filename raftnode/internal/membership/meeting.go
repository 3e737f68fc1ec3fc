package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/recovery"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// other is another group, by the answers of its nodes to one search. The zero value means that no
// other group answers.
type other struct {
	peer.Hello          // of the node that names the most clusters that its own has replaced
	addrs      []string // that lead to the group
	led        bool     // it has a Raft leader
	size       int      // number of its members
	twin       string   // address of its member with the ID of this node
}

// with adds an answer. A node that is joining does not know yet what its cluster has replaced.
func (o other) with(a probe.Answer, self string) other {
	if o.ClusterID == "" || len(o.Ancestors) < len(a.Hello.Ancestors) {
		o.Hello = a.Hello
	}
	o.addrs = append(o.addrs, a.Addr)
	o.led = o.led || a.Report.Leader != nil
	o.size = max(o.size, len(a.Report.Members))
	o.twin = cmp.Or(o.twin, a.Report.Members[self].Address)
	return o
}

// acquaintance is what this node remembers of another group, or of a run of its own one.
type acquaintance struct {
	first, last time.Time // when it was met, in a row
	verdict     splitbrain.Verdict
}

// facts returns what this node knows of its group and another one. only means that no third group
// answers.
func (d *discovery) facts(o other, only bool) splitbrain.Facts {
	_, last := d.Dir.Reach()
	v, isMember := d.Peers.View(), d.Replica.Member() != nil
	return splitbrain.Facts{Agent: !isMember && d.Self.Joined.Load(),
		Alone:     isMember && len(d.Peers.MemberAddresses()) == 0,
		Bound:     last > 0 || d.Dir.Membership().Promise != nil,
		Ephemeral: v != nil && v.AreMembersEphemeral(),
		Led:       !d.Links.IsLeaderless(), Leaderless: time.Since(d.lastLed), Silent: time.Since(d.lastHeard),
		OtherLed: o.led, Only: only}
}

// meet decides what another group is to this node's, and acts on that.
func (d *discovery) meet(ctx context.Context, o other, f splitbrain.Facts) splitbrain.Verdict {
	own, key := d.Self.Identity(peer.Life{}), o.ClusterID
	own.Run = d.Peers.Run()
	if key == own.ClusterID {
		key = o.Run.ID
	}
	met, now := d.met[key], time.Now()
	if now.Sub(met.last) > 2*SearchEvery {
		met.first = now
	}
	f.Met, f.Last = now.Sub(met.first), met.verdict
	v := splitbrain.Decide(own, o.Identity, f)
	if v == splitbrain.Ask {
		d.askForSurvivor(ctx, o, &f)
		v = splitbrain.Decide(own, o.Identity, f)
	}
	if len(d.met) >= maxMet {
		clear(d.met)
	}
	d.met[key] = acquaintance{met.first, now, v}
	switch v {
	case splitbrain.Successor:
		d.ReplacedBy(own.ClusterID, o.Hello)
	case splitbrain.Original, splitbrain.Rival:
		d.Stop(d.ending(v, o.Hello))
	case splitbrain.Ended:
		d.Peers.End(own.ClusterID)
	default:
		level := slog.LevelError
		if v == splitbrain.Unrelated {
			level = slog.LevelWarn
		}
		if text := warnings[v]; text != "" && v != f.Last {
			d.Log.Log(ctx, level, text, "addrs", o.addrs, "its_cluster", o.ClusterID, "own_cluster", own.ClusterID,
				"its_node", o.NodeID, "its_name", o.Name, "its_address", o.Address)
		}
	}
	return v
}

// noteRival makes another group known to this one, if both grant locks.
func (d *discovery) noteRival(o other, v splitbrain.Verdict) {
	if !o.led || d.Links.IsLeaderless() || v != splitbrain.Unrelated && v != splitbrain.Stray {
		return
	}
	if d.rival.Cluster != o.ClusterID { // else the name stays, though another of its nodes may answer
		d.rival = peer.Rival{Cluster: o.ClusterID, Name: o.Name, Address: o.Address}
	}
	d.rival.Size, d.rivalAt = o.size, time.Now()
}

// warnings are logged when the verdict about a group changes.
var warnings = map[splitbrain.Verdict]string{
	splitbrain.Unrelated: "an address leads to another cluster: correct --join there or here, or there are two groups where one is meant",
	splitbrain.Copy:      "this group has met a copy of itself, which grants the same locks; the copy began later, and ends",
	splitbrain.Stray:     "another group was recovered from a copy of a data directory of this one, and grants the same locks: stop it and move its directories away",
	splitbrain.Unnamed:   "no member of this agent's group answers, but another group does. If that is the new one of this deployment, restart this sidecar without its data directory. With the same --cluster-name on both, agents turn to the new group by themselves",
}

// askForSurvivor looks for the node whose directory was recovered, in the group that was replaced:
// this node's, or the other one.
func (d *discovery) askForSurvivor(ctx context.Context, o other, f *splitbrain.Facts) {
	survivor, cluster, addresses := d.Self.ID, o.ClusterID, []string{o.twin}
	if i := slices.Index(o.Ancestors, d.Self.Cluster()); i >= 0 {
		heir := slices.Insert(slices.Clone(o.Ancestors), 0, o.ClusterID)[i] // it can have been replaced itself
		survivor, cluster = "", d.Self.Cluster()
		for id := range d.Peers.All() {
			if recovery.IsFrom(heir, id) {
				survivor = id
			}
		}
		addresses = append(d.Peers.MemberAddresses(), d.Peers.Get(survivor).Address)
		f.Survivor = survivor == d.Self.ID
	}
	ctx, cancel := context.WithTimeout(ctx, d.Port.Within(splitbrain.AskTimeout))
	defer cancel()
	for a := range d.ask(ctx, addresses) {
		if a.Err == nil && a.Hello.ClusterID == cluster {
			f.Survivor = f.Survivor || a.Hello.NodeID == survivor
			f.Led = f.Led || a.Report.Leader != nil
		}
		if f.Survivor && f.Led {
			break
		}
	}
	r := d.Peers.Get(survivor)
	f.Asked, f.SurvivorSilent = true, min(r.Silence(), time.Since(r.Conn.Pinged), time.Since(d.Self.Started))
}

// checkReplacedIsDown returns an error at the first start of a recovered directory if another group
// has a Raft leader: the group that it replaces, or one in its place. So it stops a recovery by
// mistake, or of a copy on a test machine. Members of the old group stop when they receive this node's
// hello with the new cluster. So call checkReplacedIsDown before the hello names that cluster.
func (d *discovery) checkReplacedIsDown(ctx context.Context) error {
	if unused, err := d.Dir.RecoveredUnused(); err != nil || !unused {
		return err
	}
	m := d.Dir.Membership()
	own := peer.Identity{ClusterID: m.ClusterID, Ancestors: m.Replaced}
	ctx, cancel := context.WithTimeout(ctx, d.Port.Within(splitbrain.AskTimeout))
	defer cancel()
	for a := range d.askAround(ctx) {
		f := splitbrain.Facts{Recovered: true, OtherLed: a.Err == nil && a.Report.Leader != nil}
		if err := d.ending(splitbrain.Decide(own, a.Hello.Identity, f), a.Hello); err != nil {
			return err
		}
	}
	return nil
}

// checkNotReplaced returns an error if another cluster has replaced this node's. Call it before this
// node takes part in Raft with its log. Otherwise the old majority could return beside the recovered
// group. If the others need this node for a majority, they elect no leader, and it gives way: the whole
// old group may be returning.
func (d *discovery) checkNotReplaced(ctx context.Context) error {
	around, cancel := context.WithTimeout(ctx, d.Port.Within(splitbrain.AskTimeout))
	defer cancel()
	for a := range d.askAround(around) {
		if d.refusedForGood(a.Err) {
			return a.Err
		}
		if a.Err != nil || a.Hello.ClusterID == "" {
			continue
		}
		o := other{}.with(a, d.Self.ID)
		v := d.meet(ctx, o, d.facts(o, false))
		for ; v == splitbrain.Wait && ctx.Err() == nil; v = d.meet(ctx, o, d.facts(o, false)) {
			time.Sleep(searchAgain)
		}
		if err := d.ending(v, o.Hello); err != nil {
			return err
		}
	}
	return ctx.Err() // a node that closes may not have found out
}

// ending returns why the verdict about another group ends this node; nil if it does not. It first
// records in the data directory that the directory must not serve beside that group.
func (c *Config) ending(v splitbrain.Verdict, by peer.Hello) error {
	mine, dir, node := c.Self.Cluster(), c.Dir.Path(), by.Name+" at "+by.Address
	switch v {
	case splitbrain.Successor:
		if slices.Contains(by.Ancestors, mine) {
			_ = c.Dir.Update(func(m *store.Membership) { m.ReplacedBy = by.ClusterID }) // a failure stops the node
		}
		return ErrReplaced(mine, dir, by.ClusterID)
	case splitbrain.Original:
		original := store.Original{ClusterName: c.Self.ClusterName(), Node: node}
		_ = c.Dir.Update(func(m *store.Membership) { m.CopyOf = &original })
		return ErrCopy(dir, node)
	case splitbrain.Rival:
		return StaleError{fmt.Errorf("the data directory %s was recovered, but another group, cluster %s, has a Raft leader and grants the same locks (so says node %s). Move the data directory away and start again: this node then joins that group as a new member. To continue with this directory instead, first stop all sidecars of that group", dir, by.ClusterID, node)}
	}
	return nil
}

// ErrReplaced returns the error of a node whose cluster was replaced by another.
func ErrReplaced(cluster, dir, by string) error {
	return StaleError{fmt.Errorf("cluster %s, to which the data directory %s belongs, was replaced by cluster %s. Move the data directory away and start again: this node then joins the other as a new member", cluster, dir, by)}
}

// ErrCopy returns the error of a node whose group is a copy. node is one of the original's.
func ErrCopy(dir, node string) error {
	return StaleError{fmt.Errorf("the data directory %s belongs to a copy of a group that has run for longer (node %s): both would grant the same locks. To keep the copy apart, start all its sidecars with another --cluster-name. Otherwise move the directory away", dir, node)}
}
