package rafttransport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/membership/liveness"
)

const (
	// CommitStallTimeout is how long a Raft leader may fail to commit entries before it steps down in favor of
	// another voter. It is the sum of the time allowed for a follower's disk write and the time allowed for its
	// response.
	CommitStallTimeout = StoreStallTimeout + DefaultIOTimeout

	// postStepDownQuietPeriod is how long a leader that failed to commit entries refrains from sending heartbeats and
	// requesting votes. The other voters need this long to elect a new leader if their disks are slow.
	postStepDownQuietPeriod = 10 * time.Second
)

// commitStallMonitor makes a Raft leader step down if it cannot commit entries even though the other voters respond to
// its heartbeats. This happens, for example, if the network drops large packets: heartbeats arrive, but log entries
// do not. Raft itself would keep such a leader indefinitely.
//
// To step down, the node stops sending heartbeats for postStepDownQuietPeriod, so that the other voters elect a leader
// whose links may be better. It also stops requesting votes during that time, because it has the longest log and
// would win the election again.
//
// An election interrupts the cluster, so time counts toward CommitStallTimeout only while all of the following hold:
//   - An entry is pending and the commit index does not advance.
//   - The responding voters form a quorum without this node, so they can elect another leader.
//   - Each responding voter has had twice the time needed to receive its pending entries at MinBandwidth.
//   - This process is not paused.
type commitStallMonitor struct {
	rttAllowance time.Duration // added to every timeout; see peer.Mux.WithRTTAllowance

	mu                    sync.Mutex
	peers                 map[raft.ServerID]*followerTiming
	commitIndex           uint64    // the commit index at the last heartbeat response
	lastHeartbeatResponse time.Time // time of the last heartbeat response from any peer
	stalledSince          time.Time // start of the stall that is measured against CommitStallTimeout
	leadershipBarredUntil time.Time // end of the period in which this node must not act as leader
}

// followerTiming is the timing information that a leader tracks for a peer.
type followerTiming struct {
	lastHeartbeatResponse  time.Time // when it last responded to a heartbeat
	entriesArrivalDeadline time.Time // when the entries being sent to it should have arrived
}

// timingForPeerLocked returns the timing information for a peer, creating it if necessary. m.mu must be held.
func (m *commitStallMonitor) timingForPeerLocked(id raft.ServerID) *followerTiming {
	if m.peers == nil {
		m.peers = make(map[raft.ServerID]*followerTiming)
	}
	if m.peers[id] == nil {
		m.peers[id] = &followerTiming{}
	}
	return m.peers[id]
}

func (m *commitStallMonitor) removePeer(id raft.ServerID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.peers, id)
}

// recordEntriesSent records the time by which the given entries should have reached a peer. It is called before the
// first attempt to send the entries, but not before retries.
func (m *commitStallMonitor) recordEntriesSent(id raft.ServerID, entries []*raft.Log) {
	size := 0
	for _, e := range entries {
		size += len(e.Data)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timingForPeerLocked(id).entriesArrivalDeadline = time.Now().Add(2 * transferTime(size))
}

// recordHeartbeatResponse records that a peer has responded to a heartbeat. It reports whether this node must now step
// down.
func (m *commitStallMonitor) recordHeartbeatResponse(id raft.ServerID, v RaftView) bool {
	if v == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.timingForPeerLocked(id).lastHeartbeatResponse = now
	paused := now.Sub(m.lastHeartbeatResponse) > liveness.UnreachableTimeout+m.rttAllowance
	m.lastHeartbeatResponse = now
	if commit := v.CommitIndex(); paused || commit != m.commitIndex || commit == v.LastIndex() {
		m.commitIndex = commit
		m.stalledSince = now
		return false
	}
	voters := v.Voters()
	alive := 0
	for _, voter := range voters {
		if p := m.peers[voter]; p != nil && now.Sub(p.lastHeartbeatResponse) <= liveness.UnreachableTimeout+m.rttAllowance {
			alive++
			if p.entriesArrivalDeadline.After(m.stalledSince) {
				m.stalledSince = p.entriesArrivalDeadline
			}
		}
	}
	if 2*alive <= len(voters) {
		m.stalledSince = now
	}
	if now.Sub(m.stalledSince) <= CommitStallTimeout+m.rttAllowance {
		return false
	}
	m.stalledSince = now
	m.leadershipBarredUntil = now.Add(postStepDownQuietPeriod)
	return true
}

// stepDownError returns ErrCommitStalled for postStepDownQuietPeriod after this node has stepped down, and nil otherwise.
func (m *commitStallMonitor) stepDownError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().Before(m.leadershipBarredUntil) {
		return ErrCommitStalled
	}
	return nil
}
