package rafttransport

import (
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/internal/errno"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// When a process is killed, the kernel closes its connections and refuses new ones, but a hashicorp/raft follower
// still waits for the heartbeat timeout. To fail over sooner, Transport dials the Raft leader when the last Raft
// connection from it closes. If the connection is refused, the leader is considered down until it connects again.
//
// A refused connection is only a hint, because the leader may still be reachable from other nodes. The hint has two
// effects. This node starts an election early, provided that the other voters grant it their pre-votes
// (replica/campaign.go). It also grants votes to other candidates as if it had no leader.

// leaderRedialBackoff is the initial delay between dials to a Raft leader that has closed its connections. It
// doubles after each attempt.
const leaderRedialBackoff = 2 * time.Millisecond

// LeaderDown reports whether the Raft leader that this node follows is down, because it either refuses connections or
// is silent (see leader_silence.go).
func (t *Transport) LeaderDown() bool {
	v := t.raftView()
	if v != nil && t.isLeaderSilent(v) {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return v != nil && t.lastDownPeer != "" && t.lastDownPeer == v.Leader()
}

// detectLeaderExit finds out whether the Raft leader's process has exited. It is called when the last connection from a
// peer closes, and does nothing unless that peer is the leader.
//
// It dials the leader and marks it as down if the connection is refused. After any other error it dials again,
// because an exiting process may close its connections before it closes its listener.
func (t *Transport) detectLeaderExit(id raft.ServerID) {
	v := t.raftView()
	for backoff := leaderRedialBackoff; v != nil && v.Leader() == id && !t.isConnected(id); backoff *= 2 {
		conn, _, err := t.cfg.Mux.DialWithTimeout(t.ctx, t.cfg.ConnectTimeout, peer.KindRaft, string(id))
		if err == nil {
			conn.Close()
			return
		}
		if errno.Is(err, syscall.ECONNREFUSED) {
			if t.markPeerDown(id) && t.cfg.OnLeaderDown != nil {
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

// addConn counts a connection from a peer, which is then no longer down. It returns nil after CancelRequests. Otherwise the
// caller must call removeConn.
func (t *Transport) addConn(id raft.ServerID) *inboundActivity {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sendCtx.Err() != nil {
		return nil
	}
	t.inbox.wg.Add(1)
	if t.inbound[id] == nil {
		t.inbound[id] = &inboundActivity{}
		t.inbox.wg.Go(func() { t.prewarmOnConnect(id) })
	}
	t.inbound[id].conns++
	if t.lastDownPeer == id {
		t.lastDownPeer = ""
	}
	return t.inbound[id]
}

// isConnected reports whether there is a connection from a peer.
func (t *Transport) isConnected(id raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.inbound[id] != nil
}

// removeConn reverses addConn. After a peer's last connection, it starts detectLeaderExit.
func (t *Transport) removeConn(id raft.ServerID) {
	defer t.inbox.wg.Done()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inbound[id].conns--; t.inbound[id].conns > 0 {
		return
	}
	delete(t.inbound, id)
	if t.sendCtx.Err() == nil {
		t.inbox.wg.Go(func() { t.detectLeaderExit(id) })
	}
}

// markPeerDown records that a peer is down, unless it has reconnected in the meantime. It reports whether the peer was
// marked.
func (t *Transport) markPeerDown(id raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inbound[id] != nil {
		return false
	}
	t.lastDownPeer = id
	return true
}
