package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// The backoff between campaign attempts doubles from the minimum to the maximum. Retries are needed because a busy
// voter may be slow to notice that the leader is down.
const (
	minCampaignBackoff = 2 * time.Millisecond
	maxCampaignBackoff = 16 * time.Millisecond
)

// prewarmInterval is how often a voter exercises its connections to the other voters. Peers close idle connections
// after five minutes.
const prewarmInterval = time.Minute

// campaign makes raft start an election immediately if this node would win it. It does so in two cases:
//
//   - The leader is known to be down (peer.Transport.LeaderDown). On its own, raft would wait for the heartbeat
//     timeout.
//   - This voter has the only copy of its own demotion. Its log is the longest, so it votes for no other candidate,
//     yet hashicorp/raft does not let it campaign. If the leader that wrote the demotion is lost, a quorum of voters
//     might never elect another. In Raft, such a server keeps campaigning until the change is committed (Raft thesis,
//     section 4.2.2). It then wins, commits the demotion and steps down.
//
// campaign returns a channel that fires when the next attempt is due, or nil if no retry is needed.
func (m *monitor) campaign(now time.Time) <-chan time.Time {
	_, leader := m.instance.Raft.LeaderWithID()
	c, _ := m.instance.Configuration()
	if leader != "" || !m.instance.demotionPending() {
		m.leaderlessSince = now
	}
	var downLeader raft.ServerID
	if m.instance.Transport.LeaderDown() && IsVoter(c, m.cfg.ID) {
		downLeader = leader
	} else {
		m.backoff = minCampaignBackoff
	}
	if downLeader == "" && now.Sub(m.leaderlessSince) <= 4*m.cfg.Timing.Election {
		return nil
	}
	m.leaderlessSince = now
	if m.wouldWin(c, downLeader) && len(m.stateChanged) == 0 { // otherwise raft's state has changed meanwhile
		m.instance.Transport.Campaign()
		m.cfg.Log.Info("triggered an election", "lost_leader", m.hooks.NameOf(string(leader)))
		return nil
	}
	retry := time.After(m.backoff)
	m.backoff = min(2*m.backoff, maxCampaignBackoff)
	return retry
}

// wouldWin reports whether a quorum of voters grants this node a pre-vote and no voter rejects it. A voter rejects
// the pre-vote while it is in contact with a leader, or if its own log is longer. hasPrecedence breaks ties between
// equal logs, so only one of the voters that notice the leader's failure campaigns. wouldWin skips downLeader, and
// gives up when raft reports a state change.
func (m *monitor) wouldWin(c raft.Configuration, downLeader raft.ServerID) bool {
	responses := make(chan *raft.RequestPreVoteResponse, len(c.Servers)) // nil if the request failed
	end, term := m.instance.LogEnd(), max(m.instance.Raft.CurrentTerm(), m.term)+1
	granted, pending := 0, 0
	for _, s := range c.Servers {
		switch {
		case s.Suffrage != raft.Voter, s.ID == downLeader:
			continue
		case s.ID == m.cfg.ID:
			granted++
			continue
		}
		req := raft.RequestPreVoteRequest{RPCHeader: m.instance.Transport.Header(),
			Term: term, LastLogIndex: end.Index, LastLogTerm: end.Term}
		pending++
		m.instance.wg.Go(func() {
			if m.hasPrecedence(s.ID) {
				req.LastLogIndex-- // makes it reject an equal log
			}
			resp := &raft.RequestPreVoteResponse{}
			if m.instance.Transport.RequestPreVote(s.ID, s.Address, &req, resp) != nil {
				resp = nil
			}
			responses <- resp
		})
	}
	timer := time.NewTimer(m.cfg.Timing.Heartbeat)
	defer timer.Stop()
	quorum := CountVoters(c)/2 + 1
	for ; pending > 0; pending-- {
		select {
		case resp := <-responses:
			if resp == nil {
				continue
			}
			if !resp.Granted {
				m.term = max(m.term, resp.Term) // an older term is rejected regardless of the logs
				return false
			}
			if granted++; granted == quorum {
				timer.Reset(m.cfg.Timing.Heartbeat / 5) // give a competing candidate time to reject
			}
		case <-timer.C:
			return granted >= quorum
		case <-m.stateChanged:
			m.stateChanged.Notify()
			return false
		case <-m.ctx.Done():
			return false
		}
	}
	return granted >= quorum
}

// hasPrecedence reports whether another voter should campaign instead of this one if their logs are equal. A voter
// that is replaying its log comes last, and otherwise the greater ID comes first. It may make one request to the
// other voter.
func (m *monitor) hasPrecedence(other raft.ServerID) bool {
	if m.Replaying() {
		return other > m.cfg.ID || !m.instance.Transport.IsReplaying(other)
	}
	return other > m.cfg.ID && !m.instance.Transport.IsReplaying(other)
}

// syncReverseConns offers reverse connections to the other members of the latest configuration, which may be unable
// to dial this node, and stops offering them to former members.
func (m *monitor) syncReverseConns() {
	c, _ := m.instance.Configuration()
	for _, s := range c.Servers {
		if m.reverseConns[s.ID] == nil && s.ID != m.cfg.ID {
			ctx, stop := context.WithCancel(m.ctx)
			m.reverseConns[s.ID] = stop
			m.instance.wg.Go(func() { m.port.OfferReverseConns(ctx, string(s.ID)) })
		}
	}
	for id, stop := range m.reverseConns {
		if !Contains(c, id) {
			stop()
			delete(m.reverseConns, id)
		}
	}
}

// prewarmVoterConns opens connections to the other voters after each configuration change and keeps them from going
// idle, because followers need them in an election. It does nothing while no leader is known: if a restarted leader
// connected before a new one was elected, its followers would assume that it still leads.
func (m *monitor) prewarmVoterConns(now time.Time) {
	c, index := m.instance.Configuration()
	if m.leader == "" || index == m.prewarmedIndex && now.Sub(m.prewarmedAt) < prewarmInterval || !IsVoter(c, m.cfg.ID) {
		return
	}
	m.prewarmedIndex, m.prewarmedAt = index, now
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter && s.ID != m.cfg.ID {
			m.instance.wg.Go(func() { m.instance.Transport.Prewarm(s.ID) })
		}
	}
}

// demotionPending reports whether this node is a voter in the committed configuration but not in the latest one.
func (m *Instance) demotionPending() bool {
	c, index := m.Configuration()
	return index == PendingIndex && !IsVoter(c, m.id) && IsVoter(m.committedConfig.get(), m.id)
}
