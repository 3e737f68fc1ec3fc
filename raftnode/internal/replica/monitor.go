package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

const (
	monitorEvery    = time.Second // between two looks, if raft reports no change
	leadershipPause = time.Second // before a Raft leader that could not serve tries again
	transferTries   = 4           // refusals, leadershipPause apart, after which raft is restarted
)

// monitor starts a leadership when this node becomes Raft leader and ends it with its term. It
// looks at raft's state and term after each change. It also looks every monitorEvery, because raft
// may drop a change that was undone at once.
func (r *Replica) monitor(ctx context.Context, part *Member) {
	ticker := time.NewTicker(monitorEvery)
	defer ticker.Stop()
	m := monitor{Replica: r, member: part, ctx: ctx, ticker: ticker, leaderless: time.Now(),
		lends: make(map[raft.ServerID]context.CancelFunc)}
	defer m.end()
	for {
		now := time.Now()
		m.look(now)
		retry := m.campaign(now)
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-m.over:
		case <-r.full:
			part.work.Go(func() { part.Raft.Snapshot() }) // waits while raft takes another one
		case <-r.observed:
		case <-ticker.C:
		}
	}
}

// monitor is the state of the goroutine of Replica.monitor.
type monitor struct {
	*Replica
	member  *Member
	ctx     context.Context
	leader  string // last seen
	current *Leadership
	stop    func()          // ends current
	over    <-chan struct{} // closed when current should end
	notYet  time.Time
	ticker  *time.Ticker

	lends     map[raft.ServerID]context.CancelFunc // by member: ends the lending of connections to it
	greeted   uint64                               // index of the configuration whose voters were greeted last
	greetedAt time.Time

	leaderless time.Time     // since when campaign has waited for a Raft leader
	pause      time.Duration // of campaign before its next try
	term       uint64        // the highest that a refused pre-vote has named
}

func (m *monitor) look(now time.Time) {
	if leader := m.group.Leader(); leader != m.leader {
		m.leader = leader
		m.group.LeaderChanged()
		m.cfg.Recorder.LeaderChange()
		m.cfg.Log.Info("Raft leader changed", "leader", m.group.NameOf(leader), "term", m.member.Raft.CurrentTerm())
	}
	leads, term := m.member.IsRaftLeader(), m.member.Raft.CurrentTerm()
	m.lend()
	m.greetVoters(now)
	m.setHeartbeats(leads)
	if r := m.current; r != nil && (!leads || r.Term != term || r.over.Err() != nil) {
		if leads && r.Term == term && r.failed.Load() {
			m.notYet = now.Add(leadershipPause)
			m.ticker.Reset(leadershipPause)
		}
		m.end()
	}
	if leads && m.current == nil && !now.Before(m.notYet) {
		m.current = newLeadership(m.Replica, m.member, term)
		m.stop, m.over = m.startLeadership(m.ctx, m.current), m.current.over.Done()
	}
}

// setHeartbeats changes the heartbeat timeout of raft to Timing.Pace while this node leads. raft
// derives the interval of a leader's heartbeats from it, and each heartbeat wakes up two machines.
// The followers keep their timeout.
func (m *monitor) setHeartbeats(leads bool) {
	heartbeat, election := m.cfg.Timing.Heartbeat, m.electionTimeout()
	if leads {
		heartbeat = m.cfg.Timing.Pace
		election = max(election, heartbeat) // raft demands it
	}
	m.member.reload(m.cfg.Log, func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, election
	})
}

// electionTimeout returns how long a candidate waits for votes before it tries again. With a slow disk
// it is longer than Timing.Election: first the candidate writes its own vote, then the voters theirs.
// If the candidate gave up sooner, there would never be a leader.
func (r *Replica) electionTimeout() time.Duration {
	return max(r.cfg.Timing.Election, min(3*r.cfg.Dir.SaveTook(), maxElection))
}

func (m *monitor) end() {
	if m.stop != nil {
		m.stop()
		m.current, m.stop, m.over = nil, nil, nil
	}
}
