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
	maxLag             = 3 * time.Second  // a healthy member has applied all entries older than this
	StablePeriod       = time.Second      // a non-voter must be healthy this long to be promoted
	longStablePeriod   = time.Minute      // a non-voter must be healthy this long to replace a healthy voter
	proxyStablePeriod  = time.Second      // a proxy must be connected this long to become a non-voter
	replacementTimeout = 8 * time.Second  // how long a leaving voter waits for its replacement
	flapWindow         = 15 * time.Minute // how long a loss of contact is remembered
	toleratedFlaps     = 2                // allows for two restarts
)

// memberHealth is what the leader tracks about a member during its term.
type memberHealth struct {
	firstSeen    time.Time // when it was first seen in the configuration
	status       peers.HealthStatus
	caughtUpAt   time.Time   // when it last had the leader's whole log; zero if not in this term
	healthySince time.Time   // zero if it is not healthy
	leavingSince time.Time   // zero if it is not leaving
	flaps        []time.Time // when it became unreachable without a known cause, within flapWindow

	lastProgress  time.Time // when it last made progress catching up, or was not lagging
	backlog       uint64    // entries still to receive and to apply at that time
	snapshotBytes int64     // snapshot bytes received at that time
	applied       uint64    // its applied index at that time
}

// observe updates the health of the members of a configuration and returns them as input for autopilot.Decide.
func (r *reconciler) observe(c raft.Configuration) (members []autopilot.Member) {
	now := time.Now()
	maps.DeleteFunc(r.memberHealth, func(id raft.ServerID, _ memberHealth) bool { return !replica.Contains(c, id) })
	end, lostData := r.term.Instance.LogEnd(), r.membersWithLostData(c)
	end.Applied = r.term.Instance.Applied()
	r.sampleLog(now, end)
	for _, server := range c.Servers {
		id := string(server.ID)
		h, known := r.memberHealth[server.ID]
		before := h.status
		if !known {
			h = memberHealth{firstSeen: now, status: r.initialStatus(id), backlog: math.MaxUint64}
		}
		r.updateHealth(id, &h, end, now)
		if h.status != before {
			r.logStatusChange(id, h.status)
			if s := r.Peers.Describe(id); h.status == peers.Unreachable && !s.Stopped && s.Failure == "" {
				h.flaps = append(h.flaps, now)
			}
		}
		h.flaps = slices.DeleteFunc(h.flaps, func(at time.Time) bool { return now.Sub(at) > flapWindow })
		h.leavingSince = trueSince(h.leavingSince, now, r.isLeaving(id) || slices.Contains(lostData, server.ID))
		r.memberHealth[server.ID] = h
		members = append(members, r.autopilotMember(server, h, now))
	}
	return members
}

// initialStatus returns the status that a member has until this leader has evidence of its own. That is the status
// assigned by the previous leader, if any, unless the member is unreachable.
func (r *reconciler) initialStatus(id string) peers.HealthStatus {
	v, p := r.Peers.View(), r.Peers.Get(id)
	if (v == nil || v.HasMember(id)) && r.Peers.IsUnreachable(min(p.SinceLastContact(), time.Since(p.LastProbe))) {
		return peers.Unreachable
	}
	return v.HealthOf(id)
}

// updateHealth updates h from the member's latest state. end is the end of the leader's log. Time without contact and
// lag only count from when this leader first saw the member, or from this process's last pause if that is later.
func (r *reconciler) updateHealth(id string, h *memberHealth, end peer.LogPosition, now time.Time) {
	if id == r.Self.ID {
		h.status, h.healthySince, h.lastProgress = peers.Healthy, trueSince(h.healthySince, now, true), now
		return
	}
	p := r.Peers.Get(id)
	if p.Conn.Log.SnapshotBytes > h.snapshotBytes { // it does not respond to heartbeats while installing a snapshot
		r.Peers.RecordContact(id, now)
		p.LastContact = now
	}
	if at := r.caughtUpAt(p.Conn.Log, end.Term); at.After(h.caughtUpAt) {
		h.caughtUpAt = at
	}
	watched, sinceContact, lag := min(now.Sub(h.firstSeen), r.Pauses.SinceLastPause()), p.SinceLastContact(), now.Sub(h.caughtUpAt)
	if p.Conn.Open == 0 {
		sinceContact = max(sinceContact, now.Sub(p.Conn.LastPing))
	}
	if h.status == peers.Lagging { // heartbeats are often late on a link that is too slow
		sinceContact /= 3
	}
	switch {
	case r.Peers.IsUnreachable(min(sinceContact, watched)):
		h.status = peers.Unreachable
	case min(lag, watched) > r.maxLag(), p.Conn.Log.Replaying:
		h.status = peers.Lagging
	case lag <= r.maxLag()/2: // hysteresis: between the two limits the status is unchanged
		h.status = peers.Healthy
	}
	h.healthySince = trueSince(h.healthySince, now, h.status == peers.Healthy && !h.caughtUpAt.IsZero() && p.Conn.Open > 0)
	h.trackProgress(end, p.Conn.Log, now)
}

// trackProgress records whether a lagging member is catching up. It is if its backlog is the smallest since it
// started lagging, if more of a snapshot has arrived, or if the replay of its own log has advanced.
func (o *memberHealth) trackProgress(end, log peer.LogPosition, now time.Time) {
	backlog := end.Index - min(end.Index, log.Index) + end.Applied - min(end.Applied, log.Applied)
	replayed := log.Replaying && log.Applied != o.applied // a restart moves the index back
	if o.status != peers.Lagging || backlog < o.backlog || log.SnapshotBytes > o.snapshotBytes || replayed {
		o.lastProgress, o.backlog, o.snapshotBytes, o.applied = now, backlog, log.SnapshotBytes, log.Applied
	}
}

// trueSince returns the time since which a condition has held, given the previous result prev. It returns the zero
// time if cond is false.
func trueSince(prev, now time.Time, cond bool) time.Time {
	if cond && prev.IsZero() {
		return now
	} else if cond {
		return prev
	}
	return time.Time{}
}

// logStatusChange logs a member's new health status.
func (r *reconciler) logStatusChange(id string, v peers.HealthStatus) {
	log := r.Log.With("id", id, "name", r.Peers.NameOf(id))
	switch {
	case v == peers.Unreachable:
		log.Warn("member is unreachable")
	case v == peers.Lagging && r.Peers.Get(id).Conn.Log.Replaying:
		log.Info("member is replaying its log")
	case v == peers.Lagging:
		log.Warn("member is reachable but has not received or applied recent log entries")
	default:
		log.Info("member is healthy again")
	}
}

// maxLag returns the maximum age of an entry that a healthy member may be missing.
func (r *reconciler) maxLag() time.Duration { return max(maxLag, 3*r.Timing.Election) }

// sampleLog records the current end of the leader's log. Lag is measured in time rather than entries: entry sizes
// vary by a factor of a thousand, so a count does not show how long a member needs to catch up.
func (r *reconciler) sampleLog(now time.Time, end peer.LogPosition) {
	r.logSamples = append(r.logSamples, logSample{now, end.Index, end.Applied})
	for len(r.logSamples) > 1 && now.Sub(r.logSamples[1].at) >= r.maxLag() {
		r.logSamples = r.logSamples[1:]
	}
}

// logSample is the leader's last index and applied index at a point in time.
type logSample struct {
	at             time.Time
	index, applied uint64
}

// caughtUpAt returns the time of the newest sample that a member has caught up with, in both stored and applied
// entries. It returns the zero time if the member is behind all samples. term is the term of the leader's last entry.
func (r *reconciler) caughtUpAt(log peer.LogPosition, term uint64) (at time.Time) {
	for _, end := range r.logSamples {
		if log.Term == term && log.Index >= end.index && log.Applied >= end.applied {
			at = end.at
		}
	}
	return at
}

func (r *reconciler) autopilotMember(server raft.Server, h memberHealth, now time.Time) autopilot.Member {
	id := string(server.ID)
	s, p, isSelf := r.Peers.Describe(id), r.Peers.Get(id), id == r.Self.ID
	healthy, sinceContact := now.Sub(trueSince(h.healthySince, now, true)), time.Duration(0)
	if !isSelf { // count only since this leader first saw the member and since its own last pause
		sinceContact = min(p.SinceLastContact(), now.Sub(h.firstSeen), r.Pauses.SinceLastPause())
	}
	return autopilot.Member{
		ID: id, Voter: server.Suffrage == raft.Voter, Leader: isSelf, Zone: s.Zone, Ephemeral: s.Ephemeral,
		Healthy: !h.healthySince.IsZero(), Stable: healthy >= StablePeriod, LongStable: healthy >= longStablePeriod,
		SinceContact: sinceContact, SinceProgress: min(now.Sub(h.lastProgress), r.Pauses.SinceLastPause()),
		Wiped:   r.Peers.RejoinedWithNewID(id, s.Name),
		Leaving: !h.leavingSince.IsZero(), LeaveOverdue: !h.leavingSince.IsZero() && now.Sub(h.leavingSince) > replacementTimeout,
		ProxyOnly: isSelf && r.Self.Meta.Proxy || p.Conn.Meta.Proxy, Connected: p.Conn.Open > 0,
	}
}

// isLeaving reports whether a member has announced that it is leaving, or is being removed by an administrator. This
// includes disconnected members, because a node may have been added as a non-voter just as it made the announcement.
func (r *reconciler) isLeaving(id string) bool {
	return r.Peers.Get(id).Conn.Leaving || r.isRemoved(id) || id == r.Self.ID && r.Self.Leaving.Load()
}

// membersWithLostData returns the members whose data directory has been deleted and that the cluster can do without.
// Such members keep working until their next snapshot, and would then all exit at about the same time. Voters are
// therefore removed one at a time, and only while at least two other voters are healthy. Each can then return as a
// new member.
func (r *reconciler) membersWithLostData(c raft.Configuration) (ids []raft.ServerID) {
	var voter raft.ServerID
	others := 0
	for _, server := range c.Servers {
		id := string(server.ID)
		lost := r.Peers.Describe(id).DataLost
		switch {
		case server.Suffrage != raft.Voter && lost:
			ids = append(ids, server.ID)
		case server.Suffrage != raft.Voter || r.memberHealth[server.ID].healthySince.IsZero():
		case lost && voter == "":
			voter = server.ID
		default:
			others++
		}
	}
	if voter != "" && others >= 2 {
		ids = append(ids, voter)
	}
	return ids
}

// eligibleProxies lists the nodes that could become non-voters. A node that could not be dialed is only listed again
// after a backoff, and only if there are no others, because each failed dial can delay the others by a second.
func (r *reconciler) eligibleProxies(c raft.Configuration) (proxies []autopilot.Proxy) {
	var retries []autopilot.Proxy
	maps.DeleteFunc(r.failedDials, func(id string, _ failedDial) bool { return r.Peers.Get(id).Conn.Open == 0 })
	for id, p := range r.Peers.All() {
		if !r.mayJoin(id) || replica.Contains(c, raft.ServerID(id)) {
			continue
		}
		proxy := autopilot.Proxy{ID: id, Zone: p.Conn.Meta.Zone, Ephemeral: p.Conn.Meta.Ephemeral}
		if failed, has := r.failedDials[id]; !has {
			proxies = append(proxies, proxy)
		} else if time.Since(failed.at) >= failed.backoff {
			retries = append(retries, proxy)
		}
	}
	if len(proxies) == 0 {
		return retries
	}
	return proxies
}

// mayJoin reports whether a node is eligible to become a member: it has been directly connected for long enough, has
// its data directory, is not configured as a proxy, and is not leaving.
func (r *reconciler) mayJoin(id string) bool {
	c := r.Peers.Get(id).Conn
	return c.Open > 0 && c.Via == "" && time.Since(c.Since) >= proxyStablePeriod && !c.Leaving && !c.DataLost &&
		!c.Meta.Proxy && !r.isRemoved(id)
}
