package membership

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/autopilot"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

const (
	maxLag        = 3 * time.Second  // a healthy member has applied all log entries older than this
	StableFor     = time.Second      // a spare that is healthy for this long may vote
	lastsAfter    = time.Minute      // a spare that is healthy for this long may replace a healthy voter
	agentSettles  = time.Second      // an agent that is connected for this long may become a spare
	successorWait = 8 * time.Second  // a voter that leaves waits for its successor for this long
	lossesFor     = 15 * time.Minute // how long a loss is remembered
	fewLosses     = 2                // a restart, and another one
)

// observation is what the Raft leader remembers of a member during its term.
type observation struct {
	met      time.Time // when it was first seen in the configuration
	verdict  peers.Verdict
	complete time.Time   // when it last had all entries of the leader's log; zero: not in this term
	healthy  time.Time   // since when it has been healthy; zero: it is not
	leaving  time.Time   // since when it has been leaving; zero: it is not
	lost     []time.Time // when it fell silent without a reason, within lossesFor

	nearer  time.Time // when its log last came nearer to the leader's, or was not behind
	lacks   uint64    // entries, at that time
	arrived int64     // bytes of a snapshot, at that time
	applied uint64    // its applied index, at that time
}

// observe judges the members of a configuration, and returns them as input for autopilot.Decide.
func (r *reconciler) observe(c raft.Configuration) (all []autopilot.Member) {
	now := time.Now()
	maps.DeleteFunc(r.seen, func(id raft.ServerID, _ observation) bool { return !replica.Contains(c, id) })
	end, doomed := r.leadership.Member.LogEnd(), r.doomed(c)
	end.Applied = r.leadership.Member.Applied()
	r.noteEnd(now, end)
	for _, one := range c.Servers {
		id := string(one.ID)
		seen, known := r.seen[one.ID]
		before := seen.verdict
		if !known {
			seen = observation{met: now, verdict: r.firstVerdict(id), lacks: math.MaxUint64}
		}
		r.judge(id, &seen, end, now)
		if seen.verdict != before {
			r.logVerdict(id, seen.verdict)
			if s := r.Peers.Describe(id); seen.verdict == peers.Silent && !s.Ended && s.Failure == "" {
				seen.lost = append(seen.lost, now)
			}
		}
		seen.lost = slices.DeleteFunc(seen.lost, func(at time.Time) bool { return now.Sub(at) > lossesFor })
		seen.leaving = since(seen.leaving, now, r.leaves(id) || slices.Contains(doomed, one.ID))
		r.seen[one.ID] = seen
		all = append(all, r.describe(one, seen, now))
	}
	return all
}

// firstVerdict returns what holds until this leader has reason for another verdict: that of the last leader, if
// there was one, unless the member is silent.
func (r *reconciler) firstVerdict(id string) peers.Verdict {
	v, p := r.Peers.View(), r.Peers.Get(id)
	if (v == nil || v.HasMember(id)) && r.Peers.IsSilent(min(p.Silence(), time.Since(p.Probed))) {
		return peers.Silent
	}
	return v.Judge(id)
}

// judge updates what is known of a member. end is that of the leader's log. Silence and lag count no longer than this
// leader has known the member, or has been awake.
func (r *reconciler) judge(id string, seen *observation, end peer.LogEnd, now time.Time) {
	if id == r.Self.ID {
		seen.verdict, seen.healthy, seen.nearer = peers.Well, since(seen.healthy, now, true), now
		return
	}
	p := r.Peers.Get(id)
	if p.Conn.Log.Arrived > seen.arrived { // it answers no heartbeat while it installs a snapshot
		r.Peers.Seen(id, now)
		p.Contact = now
	}
	if at := r.completeAt(p.Conn.Log, end.Term); at.After(seen.complete) {
		seen.complete = at
	}
	watched, silence, lag := min(now.Sub(seen.met), r.Pauses.Awake()), p.Silence(), now.Sub(seen.complete)
	if p.Conn.Open == 0 {
		silence = max(silence, now.Sub(p.Conn.Pinged))
	}
	if seen.verdict == peers.Behind { // heartbeats are often late on a link that is too slow
		silence /= 3
	}
	switch {
	case r.Peers.IsSilent(min(silence, watched)):
		seen.verdict = peers.Silent
	case min(lag, watched) > r.maxLag(), p.Conn.Log.Replaying:
		seen.verdict = peers.Behind
	case lag <= r.maxLag()/2: // between the two limits, the verdict stays
		seen.verdict = peers.Well
	}
	seen.healthy = since(seen.healthy, now, seen.verdict == peers.Well && !seen.complete.IsZero() && p.Conn.Open > 0)
	seen.approach(end, p.Conn.Log, now)
}

// approach records whether a member that is behind is catching up: it has fewer entries to receive and to apply
// than ever since it fell behind, more of a snapshot has arrived, or the replay of its own log has advanced.
func (o *observation) approach(end, log peer.LogEnd, now time.Time) {
	lacks := end.Index - min(end.Index, log.Index) + end.Applied - min(end.Applied, log.Applied)
	replayed := log.Replaying && log.Applied != o.applied // a restart moves the index back
	if o.verdict != peers.Behind || lacks < o.lacks || log.Arrived > o.arrived || replayed {
		o.nearer, o.lacks, o.arrived, o.applied = now, lacks, log.Arrived, log.Applied
	}
}

// since returns when a condition became true: before, or now if before is zero. It returns zero if the
// condition is false.
func since(before, now time.Time, is bool) time.Time {
	if is && before.IsZero() {
		return now
	} else if is {
		return before
	}
	return time.Time{}
}

// logVerdict logs a new verdict about a member.
func (r *reconciler) logVerdict(id string, v peers.Verdict) {
	log := r.Log.With("id", id, "name", r.Peers.NameOf(id))
	switch {
	case v == peers.Silent:
		log.Warn("a member of the group does not answer")
	case v == peers.Behind && r.Peers.Get(id).Conn.Log.Replaying:
		log.Info("member is replaying its log")
	case v == peers.Behind:
		log.Warn("member is reachable but has not received or applied recent log entries")
	default:
		log.Info("the member is healthy again")
	}
}

// maxLag returns how old an entry is at most that a healthy member lacks.
func (r *reconciler) maxLag() time.Duration { return max(maxLag, 3*r.Timing.Election) }

// noteEnd records the end of the leader's log. Lag is a time, not a number of entries: their sizes differ by a
// factor of a thousand, so a number does not show how long a member needs to catch up.
func (r *reconciler) noteEnd(now time.Time, end peer.LogEnd) {
	r.ends = append(r.ends, endAt{now, end.Index, end.Applied})
	for len(r.ends) > 1 && now.Sub(r.ends[1].at) >= r.maxLag() {
		r.ends = r.ends[1:]
	}
}

// endAt is the leader's last and applied index at some time.
type endAt struct {
	at             time.Time
	index, applied uint64
}

// completeAt returns when the leader's log last had no entry that another member lacks, and the leader had applied
// nothing that the member has not. It returns zero if that was long ago.
// term is that of the leader's last entry.
func (r *reconciler) completeAt(log peer.LogEnd, term uint64) (at time.Time) {
	for _, end := range r.ends {
		if log.Term == term && log.Index >= end.index && log.Applied >= end.applied {
			at = end.at
		}
	}
	return at
}

func (r *reconciler) describe(one raft.Server, seen observation, now time.Time) autopilot.Member {
	id := string(one.ID)
	s, p, isSelf := r.Peers.Describe(id), r.Peers.Get(id), id == r.Self.ID
	healthy, silent := now.Sub(since(seen.healthy, now, true)), time.Duration(0)
	if !isSelf { // no longer than this leader has known the member, or has been awake
		silent = min(p.Silence(), now.Sub(seen.met), r.Pauses.Awake())
	}
	return autopilot.Member{
		ID: id, Voter: one.Suffrage == raft.Voter, Leader: isSelf, Zone: s.Zone, Ephemeral: s.Ephemeral,
		Healthy: !seen.healthy.IsZero(), Stable: healthy >= StableFor, Lasting: healthy >= lastsAfter,
		Silent: silent, Stuck: min(now.Sub(seen.nearer), r.Pauses.Awake()),
		Wiped:   r.Peers.HasReturnedAnew(id, s.Name),
		Leaving: !seen.leaving.IsZero(), LeavesNow: !seen.leaving.IsZero() && now.Sub(seen.leaving) > successorWait,
		Agent: isSelf && r.Self.About.Agent || p.Conn.About.Agent, Connected: p.Conn.Open > 0,
	}
}

// leaves reports whether a member has announced to leave, or an administrator removes it. A
// disconnected member counts too: it may have become a spare just when it announced to leave.
func (r *reconciler) leaves(id string) bool {
	return r.Peers.Get(id).Conn.Leaving || r.isRemoved(id) || id == r.Self.ID && r.Self.Leaving.Load()
}

// doomed returns the members whose data directory was deleted, and that the group can do without. They
// still work, but end when they next write a snapshot: all at about the same time. So they leave one
// after another, while at least two other voters are healthy, and each returns as a new member.
func (r *reconciler) doomed(c raft.Configuration) (ids []raft.ServerID) {
	var voter raft.ServerID
	others := 0
	for _, one := range c.Servers {
		id := string(one.ID)
		lost := r.Peers.Describe(id).DataLost
		switch {
		case one.Suffrage != raft.Voter && lost:
			ids = append(ids, one.ID)
		case one.Suffrage != raft.Voter || r.seen[one.ID].healthy.IsZero():
		case lost && voter == "":
			voter = one.ID
		default:
			others++
		}
	}
	if voter != "" && others >= 2 {
		ids = append(ids, voter)
	}
	return ids
}

// agents lists the sidecars that could become spares. A sidecar that could not be dialed is listed again
// after a pause, and only if there is no other, because each dial may delay the others by a second.
func (r *reconciler) agents(c raft.Configuration) (agents []autopilot.Agent) {
	var again []autopilot.Agent
	maps.DeleteFunc(r.unreached, func(id string, _ failedDial) bool { return r.Peers.Get(id).Conn.Open == 0 })
	for id, p := range r.Peers.All() {
		if !r.mayJoin(id) || replica.Contains(c, raft.ServerID(id)) {
			continue
		}
		agent := autopilot.Agent{ID: id, Zone: p.Conn.About.Zone, Ephemeral: p.Conn.About.Ephemeral}
		if failed, has := r.unreached[id]; !has {
			agents = append(agents, agent)
		} else if time.Since(failed.at) >= failed.pause {
			again = append(again, agent)
		}
	}
	if len(agents) == 0 {
		return again
	}
	return agents
}

// mayJoin reports whether a sidecar has been connected for long enough, directly, and wants to stay.
func (r *reconciler) mayJoin(id string) bool {
	c := r.Peers.Get(id).Conn
	return c.Open > 0 && c.Via == "" && time.Since(c.Since) >= agentSettles && !c.Leaving && !c.DataLost &&
		!c.About.Agent && !r.isRemoved(id)
}
