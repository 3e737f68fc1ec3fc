package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// monitorInterval is how often raft's state is polled if raft reports no change.
	monitorInterval = time.Second
	// leaderInitBackoff is the delay before a leader that failed to initialize tries again.
	leaderInitBackoff = time.Second
	// maxRejectionsDuringTransfer is how many times a pending leadership transfer may make the leader's initialization
	// fail. After that, raft is restarted.
	maxRejectionsDuringTransfer = 4
)

// runMonitor starts a LeaderTerm when this node becomes the leader and stops it when the term is over. It checks
// raft's state and term after every notification, and also once per monitorInterval, because raft may not report a
// change that is immediately reverted.
func (r *Replica) runMonitor(ctx context.Context, inst *Instance) {
	timer := time.NewTimer(monitorInterval)
	defer timer.Stop()
	m := raftMonitor{
		Replica:            r,
		instance:           inst,
		ctx:                ctx,
		leaderlessSince:    time.Now(),
		campaignBackoff:    minCampaignBackoff,
		cancelReverseConns: make(map[raft.ServerID]context.CancelFunc),
	}
	defer m.stopTerm()
	for {
		now := time.Now()
		m.syncWithRaftState(now)
		m.handOverIfDiskIsSlow()
		retry := m.maybeCampaign(now)
		timer.Reset(m.timeUntilNextCheck())
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-m.termDone:
		case <-r.snapshotDue:
			inst.wg.Go(func() { inst.Raft.Snapshot() }) // blocks while raft is taking another snapshot
		case <-r.raftStateChanged:
		case <-timer.C:
		}
	}
}

// raftMonitor follows raft's state changes on behalf of a Replica. It is used only by the runMonitor goroutine.
type raftMonitor struct {
	*Replica
	instance        *Instance
	ctx             context.Context
	lastLeaderID    string          // ID of the last observed leader
	runningTerm     *LeaderTerm     // nil unless this node is the leader
	stopRunningTerm func()          // nil if no term is running
	termDone        <-chan struct{} // closed when the running term should be stopped
	initRetryAt     time.Time       // no term is started before this time

	slowWriteStart time.Time     // start of the last log write that caused an attempt to hand over
	slowWriteAge   time.Duration // its age at the last attempt

	cancelReverseConns   map[raft.ServerID]context.CancelFunc // by member; see updateReverseConnOffers
	prewarmedConfigIndex uint64                               // index of the last configuration whose voters were prewarmed
	prewarmedAt          time.Time

	leaderlessSince    time.Time     // start of the wait for a leader while a demotion is pending
	campaignedAt       time.Time     // start of the last early election
	campaignBackoff    time.Duration // delay before the next campaign attempt
	highestPreVoteTerm uint64        // highest term seen in a rejected pre-vote
}

// timeUntilNextCheck returns how long the monitor may sleep if it is not notified.
func (m *raftMonitor) timeUntilNextCheck() time.Duration {
	if m.runningTerm == nil {
		return monitorInterval
	}
	return min(monitorInterval, m.remainingLeadership(m.instance)+time.Millisecond)
}

// syncWithRaftState reacts to raft's current state. It reports a change of leader, updates connections and timeouts,
// and starts or stops the LeaderTerm if this node has gained or lost leadership.
func (m *raftMonitor) syncWithRaftState(now time.Time) {
	if leader := m.hooks.Leader(); leader != m.lastLeaderID {
		m.lastLeaderID = leader
		m.hooks.LeaderChanged()
		m.cfg.Recorder.RecordLeaderChange()
		m.cfg.Log.Info("Raft leader changed", "leader", m.hooks.NameOf(leader), "term", m.instance.Raft.CurrentTerm())
	}
	leads := m.remainingLeadership(m.instance) > 0
	term := m.instance.Raft.CurrentTerm()
	m.updateReverseConnOffers()
	m.prewarmVoterConns(now)
	m.updateTimeouts()
	if r := m.runningTerm; r != nil && (!leads || r.Term != term || r.termCtx.Err() != nil) {
		if leads && r.Term == term && r.initFailed.Load() {
			m.initRetryAt = now.Add(leaderInitBackoff)
		}
		m.stopTerm()
	}
	if leads && m.runningTerm == nil && !now.Before(m.initRetryAt) {
		m.runningTerm = newLeaderTerm(m.Replica, m.instance, term)
		m.stopRunningTerm = m.startLeaderTerm(m.ctx, m.runningTerm)
		m.termDone = m.runningTerm.termCtx.Done()
	}
}

// updateTimeouts sets raft's heartbeat and election timeouts for this node's current role. raft derives the
// interval between a leader's heartbeats from the leader's own heartbeat timeout. The leader therefore uses a
// separate, usually longer timeout, so that it sends fewer heartbeats and an idle cluster uses less CPU. Followers
// keep the normal timeout, and so detect a failure just as quickly.
func (m *raftMonitor) updateTimeouts() {
	if _, leader := m.instance.Raft.LeaderWithID(); leader != "" {
		m.slowestVote.reset() // the backoff ends with the election
	}
	heartbeat := m.cfg.Timing.HeartbeatTimeout
	if m.instance.InLeaderState() {
		heartbeat = m.cfg.Timing.LeaderHeartbeatTimeout
	}
	m.instance.reloadConfig(m.cfg.Log, func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout = heartbeat
		c.ElectionTimeout = max(m.electionTimeout(), heartbeat) // raft rejects a shorter one
		// raft reads the timeout once per attempt, after it has stored its own vote. It is lowered before the next attempt.
		// The winner lowers it immediately, because it also limits a leadership transfer.
		if !m.instance.InLeaderState() && time.Since(m.campaignedAt) < earlyElectionTimeout-monitorInterval {
			c.ElectionTimeout = max(c.ElectionTimeout, earlyElectionTimeout)
		}
	})
}

func (m *raftMonitor) stopTerm() {
	if m.stopRunningTerm != nil {
		m.stopRunningTerm()
		m.runningTerm = nil
		m.stopRunningTerm = nil
		m.termDone = nil
	}
}
