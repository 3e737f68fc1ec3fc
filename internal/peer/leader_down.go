package peer

import (
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// When a process is killed, the kernel closes its connections and refuses new ones, but a hashicorp/raft follower
// still waits for the heartbeat timeout. To fail over sooner, Transport dials the Raft leader when the last Raft
// connection from it closes. If the connection is refused, the leader is considered down until it connects again.
//
// A refused connection is only a hint, because the refusal may come from a single network path. It has two effects:
// this node starts an election if the other voters grant it their pre-votes (replica/campaign.go), and it grants
// votes as if it had no leader.

// LeaderDown reports whether the Raft leader that this node follows is down.
func (t *Transport) LeaderDown() bool {
	v := t.raftView()
	t.stream.mu.Lock()
	defer t.stream.mu.Unlock()
	return v != nil && t.stream.downPeer != "" && t.stream.downPeer == v.Leader()
}

// checkLeader dials a peer whose last connection has closed, if that peer is the Raft leader. An exiting process may
// close its listener after its connections, so checkLeader retries after any failure other than a refused connection.
func (t *Transport) checkLeader(id raft.ServerID) {
	v := t.raftView()
	for backoff := leaderCheckBackoff; v != nil && v.Leader() == id && !t.stream.isConnected(id); backoff *= 2 {
		conn, _, err := t.cfg.Mux.dialTimeout(t.ctx, t.cfg.ConnectTimeout, KindRaft, string(id))
		if err == nil {
			conn.Close()
			return
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			if t.stream.markDown(id) && t.cfg.OnLeaderDown != nil {
				t.cfg.OnLeaderDown()
			}
			return
		}
		select {
		case <-time.After(backoff):
		case <-t.ctx.Done():
			return
		}
	}
}

// addConnLocked counts a connection from a peer and clears the peer's down mark. s.mu must be held.
func (s *streamLayer) addConnLocked(id raft.ServerID) {
	s.open[id]++
	if s.downPeer == id {
		s.downPeer = ""
	}
}

// isConnected reports whether there is a connection from a peer.
func (s *streamLayer) isConnected(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[id] > 0
}

// removeConn decrements the connection count of a peer. It reports whether that was the peer's last connection and
// the stream layer is still open.
func (s *streamLayer) removeConn(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[id]--; s.open[id] > 0 {
		return false
	}
	delete(s.open, id)
	return !s.closed
}

// markDown records that a peer is down, unless it has reconnected in the meantime. It reports whether the peer was
// marked.
func (s *streamLayer) markDown(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[id] > 0 {
		return false
	}
	s.downPeer = id
	return true
}
