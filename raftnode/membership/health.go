package membership

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/autopilot"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	maxLag                  = 3 * time.Second  // a healthy member has applied all entries older than this
	PromotionStablePeriod   = time.Second      // a non-voter must be healthy this long to be promoted
	voterSwapStablePeriod   = time.Minute      // a non-voter must be healthy this long to replace a healthy voter
	proxyStablePeriod       = time.Second      // a proxy must be connected this long to become a non-voter
	voterReplacementTimeout = 8 * time.Second  // how long a leaving voter waits for its replacement
	flapWindow              = 15 * time.Minute // how long a loss of contact is remembered
	maxUnreportedFlaps      = 2                // losses of contact that are not reported; allows for two restarts
)

// memberHealth is what the leader tracks about a member during its term.
type memberHealth struct {
	firstSeen    time.Time // when it was first seen in the configuration
	status       clusterview.HealthStatus
	caughtUpAt   time.Time   // when it last had the leader's whole log; zero if not in this term
	healthySince time.Time   // zero if it is not healthy
	leavingSince time.Time   // zero if it is not leaving
	flapTimes    []time.Time // when it became unreachable without a known cause, within flapWindow

	lastCatchUpProgressAt       time.Time // when it last made progress catching up, or was not lagging
	backlogAtLastProgress       uint64    // entries still to receive and to apply at that time
	snapshotBytesAtLastProgress int64     // snapshot bytes received at that time
	appliedAtLastProgress       uint64    // its applied index at that time
}

// updateAllMemberHealth updates the health of the members of a configuration and returns them as input for
// autopilot.Decide.
func (r *reconciler) updateAllMemberHealth(c raft.Configuration) (members []autopilot.Member) {
	now := time.Now()
	maps.DeleteFunc(r.memberHealth, func(id raft.ServerID, _ memberHealth) bool { return !replica.ContainsServer(c, id) })
	end := r.leaderTerm.Instance.LastLogPosition()
	lostData := r.membersWithLostData(c)
	end.AppliedIndex = r.leaderTerm.Instance.AppliedIndex()
	r.sampleLog(now, end)
	for _, server := range c.Servers {
		id := string(server.ID)
		h, known := r.memberHealth[server.ID]
		before := h.status
		if !known {
			h = memberHealth{
				firstSeen:             now,
				status:                r.initialHealthStatus(id),
				backlogAtLastProgress: math.MaxUint64,
			}
		}
		r.updateHealth(id, &h, end, now)
		if h.status != before {
			r.logStatusChange(id, h.status)
			if s := r.Peers.DescribeNode(id); h.status == clusterview.Unreachable && !s.StoppedGracefully && s.FatalError == "" {
				h.flapTimes = append(h.flapTimes, now)
			}
		}
		h.flapTimes = slices.DeleteFunc(h.flapTimes, func(at time.Time) bool { return now.Sub(at) > flapWindow })
		h.leavingSince = conditionStartTime(h.leavingSince, now, r.isLeaving(id) || slices.Contains(lostData, server.ID))
		r.memberHealth[server.ID] = h
		members = append(members, r.toAutopilotMember(server, h, now))
	}
	return members
}

// initialHealthStatus returns the health status to assume for a member that this leader has not evaluated yet. It is
// Unreachable if this node has had no recent contact with the member. Otherwise it is the status that the
// previous leader assigned.
func (r *reconciler) initialHealthStatus(id string) clusterview.HealthStatus {
	v := r.Peers.View()
	p := r.Peers.Get(id)
	if (v == nil || v.HasMember(id)) && r.Peers.IsUnreachable(min(p.SinceLastContact(), time.Since(p.LastProbeResponse))) {
		return clusterview.Unreachable
	}
	return v.HealthOf(id)
}

// updateHealth updates h from the member's latest reported state. The end argument is the position of the leader's last
// log entry.
//
// Time during which the leader could not observe a member does not count against that member. Lag and time without
// contact are measured from when this leader first saw the member. If the leader's process has been paused since then,
// they are measured from that pause.
func (r *reconciler) updateHealth(id string, h *memberHealth, end peer.LogPosition, now time.Time) {
	if id == r.Self.ID {
		h.status = clusterview.Healthy
		h.healthySince = conditionStartTime(h.healthySince, now, true)
		h.lastCatchUpProgressAt = now
		return
	}
	p := r.Peers.Get(id)
	if p.ForwardConn.LogPosition.SnapshotBytesReceived > h.snapshotBytesAtLastProgress { // it does not respond to heartbeats while installing a snapshot
		r.Peers.RecordContact(id, now)
		p.LastContact = now
	}
	if at := r.newestSampleReachedAt(p.ForwardConn.LogPosition, end.Term); at.After(h.caughtUpAt) {
		h.caughtUpAt = at
	}
	watched := min(now.Sub(h.firstSeen), r.PauseDetector.SinceLastPause())
	sinceContact := p.SinceLastContact()
	lag := now.Sub(h.caughtUpAt)
	if p.ForwardConn.OpenConns == 0 {
		sinceContact = max(sinceContact, now.Sub(p.ForwardConn.LastPing))
	}
	if h.status == clusterview.Lagging { // heartbeats are often late on a link that is too slow
		sinceContact /= 3
	}
	switch {
	case r.Peers.IsUnreachable(min(sinceContact, watched)):
		h.status = clusterview.Unreachable
	case min(lag, watched) > r.maxLag(), p.ForwardConn.LogPosition.Replaying:
		h.status = clusterview.Lagging
	case lag <= r.maxLag()/2: // hysteresis: between the two limits the status is unchanged
		h.status = clusterview.Healthy
	}
	h.healthySince = conditionStartTime(h.healthySince, now,
		h.status == clusterview.Healthy && !h.caughtUpAt.IsZero() && p.ForwardConn.OpenConns > 0)
	h.trackCatchUpProgress(end, p.ForwardConn.LogPosition, now)
}

// trackCatchUpProgress records whether a lagging member is making progress toward catching up. Any of three things
// counts as progress: its backlog has reached a new minimum, it has received more of a snapshot, or it has
// replayed more of its own log.
func (h *memberHealth) trackCatchUpProgress(end, log peer.LogPosition, now time.Time) {
	backlog := end.Index - min(end.Index, log.Index) + end.AppliedIndex - min(end.AppliedIndex, log.AppliedIndex)
	replayed := log.Replaying && log.AppliedIndex != h.appliedAtLastProgress // a restart moves the index back
	if h.status != clusterview.Lagging || backlog < h.backlogAtLastProgress || log.SnapshotBytesReceived > h.snapshotBytesAtLastProgress || replayed {
		h.lastCatchUpProgressAt, h.backlogAtLastProgress, h.snapshotBytesAtLastProgress, h.appliedAtLastProgress =
			now, backlog, log.SnapshotBytesReceived, log.AppliedIndex
	}
}

// conditionStartTime tracks the time at which a condition became true. prev is the result of the previous call. If cond
// is true, it returns prev, or now if prev is zero. If cond is false, it returns the zero time.
func conditionStartTime(prev, now time.Time, cond bool) time.Time {
	if cond && prev.IsZero() {
		return now
	} else if cond {
		return prev
	}
	return time.Time{}
}

// logStatusChange logs a member's new health status.
func (r *reconciler) logStatusChange(id string, v clusterview.HealthStatus) {
	log := r.Log.With("id", id, "name", r.Peers.NameOf(id))
	switch {
	case v == clusterview.Unreachable:
		log.Warn("member is unreachable")
	case v == clusterview.Lagging && r.Peers.Get(id).ForwardConn.LogPosition.Replaying:
		log.Info("member is replaying its log")
	case v == clusterview.Lagging:
		log.Warn("member is reachable but has not received or applied recent log entries")
	default:
		log.Info("member is healthy again")
	}
}

// maxLag returns how far, in time, a member may lag behind the leader's log and still count as healthy.
func (r *reconciler) maxLag() time.Duration { return max(maxLag, 3*r.Timing.ElectionTimeout) }

// sampleLog records the current end of the leader's log. Lag is measured in time rather than entries: entry sizes
// vary by a factor of a thousand, so a count does not show how long a member needs to catch up.
func (r *reconciler) sampleLog(now time.Time, end peer.LogPosition) {
	r.logSamples = append(r.logSamples, logSample{now, end.Index, end.AppliedIndex})
	for len(r.logSamples) > 1 && now.Sub(r.logSamples[1].at) >= r.maxLag() {
		r.logSamples = r.logSamples[1:]
	}
}

// logSample is the leader's last index and applied index at a point in time.
type logSample struct {
	at             time.Time
	index, applied uint64
}

// newestSampleReachedAt returns the time of the newest sample that a member has caught up with, in both stored and
// applied entries. It returns the zero time if the member is behind all samples. term is the term of the leader's last
// entry.
func (r *reconciler) newestSampleReachedAt(log peer.LogPosition, term uint64) (at time.Time) {
	for _, end := range r.logSamples {
		if log.Term == term && log.Index >= end.index && log.AppliedIndex >= end.applied {
			at = end.at
		}
	}
	return at
}

func (r *reconciler) toAutopilotMember(server raft.Server, h memberHealth, now time.Time) autopilot.Member {
	id := string(server.ID)
	s := r.Peers.DescribeNode(id)
	p := r.Peers.Get(id)
	isSelf := id == r.Self.ID
	healthy := now.Sub(conditionStartTime(h.healthySince, now, true))
	sinceContact := time.Duration(0)
	if !isSelf { // count only since this leader first saw the member and since its own last pause
		sinceContact = min(p.SinceLastContact(), now.Sub(h.firstSeen), r.PauseDetector.SinceLastPause())
	}
	return autopilot.Member{
		ID:                    id,
		Voter:                 server.Suffrage == raft.Voter,
		Leader:                isSelf,
		Zone:                  s.Zone,
		Ephemeral:             s.Ephemeral,
		Healthy:               !h.healthySince.IsZero(),
		StableEnoughToPromote: healthy >= PromotionStablePeriod,
		StableEnoughToSwap:    healthy >= voterSwapStablePeriod,
		SinceContact:          sinceContact,
		SinceCatchUpProgress:  min(now.Sub(h.lastCatchUpProgressAt), r.PauseDetector.SinceLastPause()),
		RejoinedWithNewID:     r.Peers.RejoinedWithNewID(id, s.Name),
		Leaving:               !h.leavingSince.IsZero(),
		LeaveOverdue:          !h.leavingSince.IsZero() && now.Sub(h.leavingSince) > voterReplacementTimeout,
		ProxyOnly:             isSelf && r.Self.Meta.ProxyOnly || p.ForwardConn.Meta.ProxyOnly,
		ConnectedToLeader:     p.ForwardConn.OpenConns > 0,
	}
}

// isLeaving reports whether a member has announced that it is leaving, or is being removed by an administrator. The
// announcement still counts after the node has disconnected, because the leader may have added the node as a non-voter
// just as it was leaving.
func (r *reconciler) isLeaving(id string) bool {
	return r.Peers.Get(id).ForwardConn.Leaving || r.isRemovalRequested(id) || id == r.Self.ID && r.Self.Status().Leaving
}

// membersWithLostData returns the members that should be removed now because their data directory has been
// deleted. Each of them can then return as a new member.
//
// A member without a data directory keeps working until its next snapshot and then exits. If several voters are
// affected, they would all exit at about the same time, so they are replaced before that happens. To preserve the
// quorum, the result contains at most one voter, and only if at least two other voters are healthy.
func (r *reconciler) membersWithLostData(c raft.Configuration) (ids []raft.ServerID) {
	var voter raft.ServerID
	others := 0
	for _, server := range c.Servers {
		id := string(server.ID)
		lost := r.Peers.DescribeNode(id).DataDirDeleted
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

// eligibleProxies returns the proxies that could become non-voters.
//
// A proxy that the leader has failed to dial is included only after a backoff, and only if no other proxy is
// eligible. Dialing it again can take a second, which would delay the other proxies.
func (r *reconciler) eligibleProxies(c raft.Configuration) (proxies []autopilot.Proxy) {
	var retries []autopilot.Proxy
	maps.DeleteFunc(r.failedDials, func(id string, _ failedDial) bool { return r.Peers.Get(id).ForwardConn.OpenConns == 0 })
	for id, p := range r.Peers.Select(func(_ string, p *peer.NodeState) bool { return !p.ForwardConn.Meta.ProxyOnly }) {
		if !r.canBecomeMember(id) || replica.ContainsServer(c, raft.ServerID(id)) {
			continue
		}
		proxy := autopilot.Proxy{
			ID:        id,
			Zone:      p.ForwardConn.Meta.Zone,
			Ephemeral: p.ForwardConn.Meta.Ephemeral,
		}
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

// canBecomeMember reports whether a node is eligible to become a member: it has been directly connected for long
// enough, has its data directory, is not configured as a proxy, and is not leaving.
func (r *reconciler) canBecomeMember(id string) bool {
	c := r.Peers.Get(id).ForwardConn
	return c.OpenConns > 0 && c.RelayName == "" && time.Since(c.ConnectedAt) >= proxyStablePeriod && !c.Leaving && !c.DataDirDeleted &&
		!c.Meta.ProxyOnly && !r.isRemovalRequested(id)
}
