package peer

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commitMonitor detects that this node is the leader but commits nothing although the other voters respond. For
// example, if the network drops large packets, heartbeats arrive but log entries do not, and Raft would keep such a
// leader. As with a hung disk, the node then stops sending heartbeats, here for stepDownInterval, so that another
// voter with possibly better links takes over. It also stops requesting votes, because its log is longer and it would
// win again.
//
// An election interrupts the cluster, so time counts toward CommitStallTimeout only while all of the following hold:
//   - An entry is pending and the commit index does not advance.
//   - The responding voters form a quorum without this node, so they can elect another leader.
//   - Each of them has had twice the time that its pending entries take at MinBandwidth.
//   - This process is not paused.
type commitMonitor struct {
	rttAllowance time.Duration // added to every timeout; see Mux.WithRTT

	mu            sync.Mutex
	peers         map[raft.ServerID]*followerTiming
	commit        uint64    // the commit index
	lastCheck     time.Time // time of the last heartbeat response from any peer
	stalledSince  time.Time // when CommitStallTimeout started to count
	stepDownUntil time.Time // until when this node yields leadership
}

// followerTiming is the timing information that a leader tracks for a peer.
type followerTiming struct {
	lastHeartbeat    time.Time // when it last responded to a heartbeat
	transferDeadline time.Time // when the entries being sent to it should have arrived
}

func (w *commitMonitor) peer(id raft.ServerID) *followerTiming {
	if w.peers == nil {
		w.peers = make(map[raft.ServerID]*followerTiming)
	}
	if w.peers[id] == nil {
		w.peers[id] = &followerTiming{}
	}
	return w.peers[id]
}

func (w *commitMonitor) removePeer(id raft.ServerID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.peers, id)
}

// recordSend records that entries are being sent to a peer for the first time.
func (w *commitMonitor) recordSend(id raft.ServerID, entries []*raft.Log) {
	size := 0
	for _, e := range entries {
		size += len(e.Data)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.peer(id).transferDeadline = time.Now().Add(2 * time.Duration(size) * time.Second / MinBandwidth)
}

// recordHeartbeat records that a peer has responded to a heartbeat. It reports whether this node must now step down.
func (w *commitMonitor) recordHeartbeat(id raft.ServerID, v RaftView) bool {
	if v == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.peer(id).lastHeartbeat = now
	paused := now.Sub(w.lastCheck) > contactTimeout+w.rttAllowance
	w.lastCheck = now
	if commit := v.CommitIndex(); paused || commit != w.commit || commit == v.LastIndex() {
		w.commit, w.stalledSince = commit, now
		return false
	}
	voters, alive := v.Voters(), 0
	for _, voter := range voters {
		if p := w.peers[voter]; p != nil && now.Sub(p.lastHeartbeat) <= contactTimeout+w.rttAllowance {
			alive++
			if p.transferDeadline.After(w.stalledSince) {
				w.stalledSince = p.transferDeadline
			}
		}
	}
	if 2*alive <= len(voters) {
		w.stalledSince = now
	}
	if now.Sub(w.stalledSince) <= CommitStallTimeout+w.rttAllowance {
		return false
	}
	w.stalledSince, w.stepDownUntil = now, now.Add(stepDownInterval)
	return true
}

// checkStalled returns an error while this node yields leadership to another voter.
func (w *commitMonitor) checkStalled() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().Before(w.stepDownUntil) {
		return ErrCommitStalled
	}
	return nil
}
