package replica

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft changes its state only on its main thread, which also writes the log. While that thread waits for the
// disk, a deposed leader still calls itself the leader, and a follower still names the former one. The methods in this
// file never depend on that thread. They are part of the "Hung disk" workaround.

// IsRaftLeader reports whether this node leads: it was elected, it knows of no successor, and a quorum has followed it
// recently (CheckQuorum; Raft thesis, section 6.2). Pings, routing and status all use this definition, either directly
// or through [Replica.ActiveLeaderTerm]. The node may not be ready to serve yet.
//
// The result depends on a clock, so safety must not depend on it. Linearizable reads use leaderVerifier.
func (r *Replica) IsRaftLeader() bool {
	inst := r.Instance()
	return inst != nil && r.remainingLeadership(inst) > 0
}

// remainingLeadership returns how long this node continues to lead if no voter responds any more. The result is not
// positive if it does not lead.
func (r *Replica) remainingLeadership(inst *Instance) time.Duration {
	if successor, _ := inst.Transport.LaterLeader(); successor != "" || !inst.InLeaderState() {
		return 0
	}
	followedAt := time.Duration(r.electedAt.Load())
	if at, known := r.lastQuorumContact(); known {
		followedAt = max(followedAt, at)
	}
	return followedAt + r.cfg.Timing.quorumContactTimeout() - r.cfg.Clock.SinceBoot()
}

// Leader returns the ID of the Raft leader that this member knows firsthand, or "" if there is none, and the highest term
// that it knows. Both are zero on a proxy.
func (r *Replica) Leader() (id raft.ServerID, term uint64) {
	inst := r.Instance()
	if inst == nil {
		return "", 0
	}
	if id, term = inst.Transport.LaterLeader(); id != "" {
		return id, term
	}
	if _, id = inst.Raft.LeaderWithID(); id == r.cfg.ID && !r.IsRaftLeader() {
		id = ""
	}
	return id, inst.Raft.CurrentTerm()
}

// peerContacts holds, for each peer, the latest boot clock time at which a request was sent that it has acknowledged. It is
// safe for concurrent use.
type peerContacts struct {
	mu     sync.Mutex
	sentAt map[raft.ServerID]time.Duration
}

// record ignores an earlier time, because heartbeats overtake entries that wait for the peer's disk.
func (c *peerContacts) record(id raft.ServerID, sent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sentAt == nil {
		c.sentAt = map[raft.ServerID]time.Duration{}
	}
	c.sentAt[id] = max(c.sentAt[id], sent)
}

func (c *peerContacts) get(id raft.ServerID) (sent time.Duration, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent, known = c.sentAt[id]
	return sent, known
}

// slowDiskFactor is how many times as long as the followers' writes a leader's write must take before the leader hands
// over. An election and the start of a term take about this many syncs, so a smaller difference is not worth a handover.
const slowDiskFactor = 10

// slowLogWrite reports whether the current write to the log has exceeded slowWriteTimeout, and when it started.
func (r *Replica) slowLogWrite() (since time.Time, slow bool) {
	since, writing := r.cfg.Dir.LogWriteInProgress()
	return since, writing && time.Since(since) > r.cfg.Timing.slowWriteTimeout()
}

// handOverIfDiskIsSlow transfers the leadership, once per write, if a quorum of other voters is waiting only for this
// leader's disk. See docs/adr/0029.
//
// raft's own transfer needs its main thread, so the TimeoutNow request (Raft thesis, section 3.10) is sent directly.
func (m *raftMonitor) handOverIfDiskIsSlow() {
	since, slow := m.slowLogWrite()
	if !slow || m.runningTerm == nil || since.Equal(m.handedOverWrite) {
		return
	}
	c, _ := m.instance.Configuration()
	faster := m.votersFasterThan(c, time.Since(since)/slowDiskFactor)
	to := m.hooks.TransferTarget(faster)
	if to == "" || 2*len(faster.Servers) <= CountVoters(c) {
		return
	}
	m.handedOverWrite = since
	m.cfg.OnSlowDisk()
	m.cfg.Log.Warn("transferring Raft leadership because this node's disk is slow", "to", m.hooks.NameOf(string(to)))
	m.instance.wg.Go(func() {
		req := raft.TimeoutNowRequest{RPCHeader: m.instance.Transport.RPCHeader()}
		if err := m.instance.Transport.TimeoutNow(to, "", &req, new(raft.TimeoutNowResponse)); err != nil {
			m.cfg.Log.Warn("failed to transfer Raft leadership", "err", err)
		}
	})
}

// votersFasterThan returns the responsive voters that have this leader's whole log, and stored its end within limit.
func (m *raftMonitor) votersFasterThan(c raft.Configuration, limit time.Duration) (faster raft.Configuration) {
	for _, s := range c.Servers {
		took, caughtUp := m.instance.Transport.LastAppendDuration(s.ID)
		at, acked := m.contacts.get(s.ID)
		responsive := acked && m.cfg.Clock.SinceBoot()-at < m.cfg.Timing.quorumContactTimeout()
		if s.Suffrage == raft.Voter && responsive && caughtUp && took <= limit {
			faster.Servers = append(faster.Servers, s)
		}
	}
	return faster
}
