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

// slowDiskFactor is how many times as long as the other voters' votes a leader's write must take before the leader hands
// over. An election and the start of a term cost about this many votes, so a smaller difference is not worth a handover.
const slowDiskFactor = 5

// slowLogWrite reports whether the current write to the log has exceeded slowWriteTimeout, and when it started.
func (r *Replica) slowLogWrite() (since time.Time, slow bool) {
	since, writing := r.cfg.Dir.LogWriteInProgress()
	return since, writing && time.Since(since) > r.cfg.Timing.slowWriteTimeout()
}

// handOverIfDiskIsSlow tries to transfer the leadership when a write becomes slow, and again each time its age has
// doubled. See docs/adr/0029.
func (m *raftMonitor) handOverIfDiskIsSlow() {
	since, slow := m.slowLogWrite()
	age, term := time.Since(since), m.runningTerm
	if !slow || term == nil || since.Equal(m.slowWriteStart) && age < 2*m.slowWriteAge {
		return
	}
	m.slowWriteStart, m.slowWriteAge = since, age
	c, _ := m.instance.Configuration()
	if to := m.hooks.TransferTarget(c); to != "" {
		m.instance.wg.Go(func() { m.handOverIfFaster(term, to, age/slowDiskFactor) })
	}
}

// handOverIfFaster transfers the leadership if the target has a quorum whose disks store a vote within limit. raft's own
// transfer needs its main thread, so the TimeoutNow request (Raft thesis, section 3.10) is sent directly.
func (r *Replica) handOverIfFaster(l *LeaderTerm, to raft.ServerID, limit time.Duration) {
	transport := l.Instance.Transport
	if !transport.PeerCanTakeOver(to, limit) || !l.IsCurrent() || !r.IsRaftLeader() {
		return
	}
	r.cfg.OnSlowDisk()
	r.cfg.Log.Warn("transferring Raft leadership because this node's disk is slow", "to", r.hooks.NameOf(string(to)))
	req := raft.TimeoutNowRequest{RPCHeader: transport.RPCHeader()}
	if err := transport.TimeoutNow(to, "", &req, new(raft.TimeoutNowResponse)); err != nil {
		r.cfg.Log.Warn("failed to transfer Raft leadership", "err", err)
	}
}
