package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// Bounds of a campaign.
const (
	firstCampaign = 2 * time.Millisecond  // pause before the second try; each further one is twice as long,
	maxCampaign   = 16 * time.Millisecond // up to this: a busy voter may find out late that the leader is gone
)

// greetEvery is how often a voter uses its connections to the others. Peers close idle ones after
// five minutes.
const greetEvery = time.Minute

// campaign makes raft ask for an election at once, if this node would win it. There are two
// reasons:
//
//   - The Raft leader is gone (peer.Transport.LeaderGone). raft waits for the heartbeat timeout.
//   - This voter has the only copy of its own demotion (guard 19). It has the longest log, so it
//     votes for nobody else, and hashicorp/raft does not let it campaign. Where the leader that
//     wrote the demotion is lost, a majority of voters could never elect another. In Raft such a
//     server campaigns until the change is committed (dissertation, 4.2.2). It then leads, commits
//     the demotion, and steps down.
//
// campaign returns a channel that has a value when the next try is due; nil if none is.
func (m *monitor) campaign(now time.Time) <-chan time.Time {
	_, leader := m.member.Raft.LeaderWithID()
	c, _ := m.member.Configuration()
	if leader != "" || !m.member.demotionPending() {
		m.leaderless = now
	}
	var gone raft.ServerID
	if m.member.Transport.LeaderGone() && Votes(c, m.cfg.ID) {
		gone = leader
	} else {
		m.pause = firstCampaign
	}
	if gone == "" && now.Sub(m.leaderless) <= 4*m.cfg.Timing.Election {
		return nil
	}
	m.leaderless = now
	if m.wouldWin(c, gone) && len(m.observed) == 0 { // else raft has reported a change
		m.member.Transport.Campaign()
		m.cfg.Log.Info("asked for an election", "lost_leader", m.group.NameOf(string(leader)))
		return nil
	}
	retry := time.After(m.pause)
	m.pause = min(2*m.pause, maxCampaign)
	return retry
}

// wouldWin reports whether a majority of the voters grants this node a pre-vote, and no voter
// refuses. A voter refuses while it hears a leader, and if its own log is longer. Ties between
// equal logs are broken by hasPrecedence, so only one of the voters that find the leader gone
// campaigns. wouldWin does not ask the leader that is gone, and gives up when raft reports a change.
func (m *monitor) wouldWin(c raft.Configuration, gone raft.ServerID) bool {
	answers := make(chan *raft.RequestPreVoteResponse, len(c.Servers)) // nil: no answer
	end, term := m.member.LogEnd(), max(m.member.Raft.CurrentTerm(), m.term)+1
	granted, waiting := 0, 0
	for _, s := range c.Servers {
		switch {
		case s.Suffrage != raft.Voter, s.ID == gone:
			continue
		case s.ID == m.cfg.ID:
			granted++
			continue
		}
		req := raft.RequestPreVoteRequest{RPCHeader: m.member.Transport.Header(),
			Term: term, LastLogIndex: end.Index, LastLogTerm: end.Term}
		waiting++
		m.member.work.Go(func() {
			if m.hasPrecedence(s.ID) {
				req.LastLogIndex-- // makes it reject an equal log
			}
			resp := &raft.RequestPreVoteResponse{}
			if m.member.Transport.RequestPreVote(s.ID, s.Address, &req, resp) != nil {
				resp = nil
			}
			answers <- resp
		})
	}
	timer := time.NewTimer(m.cfg.Timing.Heartbeat)
	defer timer.Stop()
	majority := CountVoters(c)/2 + 1
	for ; waiting > 0; waiting-- {
		select {
		case resp := <-answers:
			if resp == nil {
				continue
			}
			if !resp.Granted {
				m.term = max(m.term, resp.Term) // a vote in an older term is refused whatever the logs are
				return false
			}
			if granted++; granted == majority {
				timer.Reset(m.cfg.Timing.Heartbeat / 5) // for the refusal of another candidate
			}
		case <-timer.C:
			return granted >= majority
		case <-m.observed:
			m.observed.Notify()
			return false
		case <-m.ctx.Done():
			return false
		}
	}
	return granted >= majority
}

// hasPrecedence reports whether another voter should campaign instead of this one if their logs are equal. A voter
// that is replaying its log comes last, and otherwise the greater ID comes first. It may make one request to the
// other voter.
func (m *monitor) hasPrecedence(other raft.ServerID) bool {
	if m.Replaying() {
		return other > m.cfg.ID || !m.member.Transport.IsReplaying(other)
	}
	return other > m.cfg.ID && !m.member.Transport.IsReplaying(other)
}

// lend lends connections to the other members of the latest configuration, which may not be able to dial
// this node.
func (m *monitor) lend() {
	c, _ := m.member.Configuration()
	for _, s := range c.Servers {
		if m.lends[s.ID] == nil && s.ID != m.cfg.ID {
			ctx, stop := context.WithCancel(m.ctx)
			m.lends[s.ID] = stop
			m.member.work.Go(func() { m.port.Lend(ctx, string(s.ID)) })
		}
	}
	for id, stop := range m.lends {
		if !Contains(c, id) {
			stop()
			delete(m.lends, id)
		}
	}
}

// greetVoters opens connections to the other voters after each change of the configuration, and
// keeps them in use. In an election, the followers need them. A Raft leader that was restarted must
// not greet before there is a new one: its followers would take it for the leader still.
func (m *monitor) greetVoters(now time.Time) {
	c, index := m.member.Configuration()
	if m.leader == "" || index == m.greeted && now.Sub(m.greetedAt) < greetEvery || !Votes(c, m.cfg.ID) {
		return
	}
	m.greeted, m.greetedAt = index, now
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter && s.ID != m.cfg.ID {
			m.member.work.Go(func() { m.member.Transport.Greet(s.ID) })
		}
	}
}

// demotionPending reports whether this node is a voter of the committed configuration and not of
// the latest one.
func (m *Member) demotionPending() bool {
	c, index := m.Configuration()
	return index == Pending && !Votes(c, m.id) && Votes(m.configured.committed(), m.id)
}
