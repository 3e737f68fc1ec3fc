package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

const (
	monitorInterval       = time.Second // between checks, if raft reports no change
	leaderInitBackoff     = time.Second // before a leader that failed to initialize tries again
	maxTransferRejections = 4           // rejections, leaderInitBackoff apart, before raft is restarted
)

// runMonitor starts a LeaderTerm when this node becomes the leader and stops it when the term is over. It checks
// raft's state and term after every notification, and also once per monitorInterval, because raft may not report a
// change that is immediately reverted.
func (r *Replica) runMonitor(ctx context.Context, inst *Instance) {
	ticker := time.NewTicker(monitorInterval)
	defer ticker.Stop()
	m := monitor{Replica: r, instance: inst, ctx: ctx, ticker: ticker, leaderlessSince: time.Now(),
		reverseConns: make(map[raft.ServerID]context.CancelFunc)}
	defer m.stopTerm()
	for {
		now := time.Now()
		m.checkState(now)
		retry := m.campaign(now)
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-m.termDone:
		case <-r.snapshotDue:
			inst.wg.Go(func() { inst.Raft.Snapshot() }) // blocks while raft is taking another snapshot
		case <-r.stateChanged:
		case <-ticker.C:
		}
	}
}

// monitor holds the state of the runMonitor goroutine.
type monitor struct {
	*Replica
	instance *Instance
	ctx      context.Context
	leader   string // ID of the last observed leader
	current  *LeaderTerm
	stop     func()          // stops current
	termDone <-chan struct{} // closed when current should be stopped
	retryAt  time.Time
	ticker   *time.Ticker

	reverseConns   map[raft.ServerID]context.CancelFunc // stops offering reverse connections to a member
	prewarmedIndex uint64                               // index of the last configuration whose voters were prewarmed
	prewarmedAt    time.Time

	leaderlessSince time.Time     // when campaign started waiting for a leader
	backoff         time.Duration // delay before the next campaign attempt
	term            uint64        // highest term seen in a rejected pre-vote
}

func (m *monitor) checkState(now time.Time) {
	if leader := m.hooks.Leader(); leader != m.leader {
		m.leader = leader
		m.hooks.LeaderChanged()
		m.cfg.Recorder.LeaderChange()
		m.cfg.Log.Info("Raft leader changed", "leader", m.hooks.NameOf(leader), "term", m.instance.Raft.CurrentTerm())
	}
	leads, term := m.instance.IsRaftLeader(), m.instance.Raft.CurrentTerm()
	m.syncReverseConns()
	m.prewarmVoterConns(now)
	m.updateTimeouts(leads)
	if r := m.current; r != nil && (!leads || r.Term != term || r.termCtx.Err() != nil) {
		if leads && r.Term == term && r.initFailed.Load() {
			m.retryAt = now.Add(leaderInitBackoff)
			m.ticker.Reset(leaderInitBackoff)
		}
		m.stopTerm()
	}
	if leads && m.current == nil && !now.Before(m.retryAt) {
		m.current = newLeaderTerm(m.Replica, m.instance, term)
		m.stop, m.termDone = m.startLeaderTerm(m.ctx, m.current), m.current.termCtx.Done()
	}
}

// updateTimeouts sets raft's heartbeat and election timeouts. While this node leads, the heartbeat timeout is
// Timing.LeaderHeartbeat: raft derives the leader's heartbeat interval from it, and every heartbeat wakes up two
// machines. Followers keep the normal timeout.
func (m *monitor) updateTimeouts(leads bool) {
	heartbeat, election := m.cfg.Timing.Heartbeat, m.electionTimeout()
	if leads {
		heartbeat = m.cfg.Timing.LeaderHeartbeat
		election = max(election, heartbeat) // raft requires this
	}
	m.instance.reload(m.cfg.Log, func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, election
	})
}

// electionTimeout returns how long a candidate waits for votes before it retries. On a slow disk this exceeds
// Timing.Election, because the candidate must persist its own vote before the voters persist theirs. If it gave up
// sooner, no leader would ever be elected.
func (r *Replica) electionTimeout() time.Duration {
	return max(r.cfg.Timing.Election, min(3*r.cfg.Dir.LastSaveDuration(), maxElectionTimeout))
}

func (m *monitor) stopTerm() {
	if m.stop != nil {
		m.stop()
		m.current, m.stop, m.termDone = nil, nil, nil
	}
}
