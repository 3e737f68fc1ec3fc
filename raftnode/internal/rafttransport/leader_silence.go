package rafttransport

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A host that freezes or loses power closes no connections, so its followers can only notice that it is silent.
// hashicorp/raft checks for that at random intervals of one to two heartbeat timeouts, and a quorum must have noticed
// before anyone can win an election. Transport therefore measures the silence itself, and reports a silent leader as
// down (see leader_down.go). This is the "Silent leader" workaround.
//
// Silence must be the leader's fault, so all of the following have to hold:
//   - No byte has arrived from the leader. A large request on a slow link is not silence.
//   - This node has been waiting for data on every connection from the leader. While it is still handling a request,
//     for example because its disk is slow, the leader may just be waiting for the response.
//   - The leader has not responded to a probe, which gives it a second chance if packets were lost.
//   - This process was running while it waited for that response. After a pause, the leader's requests may still be
//     unread in its sockets.

// inboundActivity tracks the accepted connections from one peer.
type inboundActivity struct {
	conns int // number of open connections; guarded by Transport.mu

	mu            sync.Mutex
	reading       int       // number of connections that are waiting for data
	lastReadStart time.Time // when a connection last started to wait for data
}

func (a *inboundActivity) startRead() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reading++
	a.lastReadStart = time.Now()
}

func (a *inboundActivity) finishRead() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reading--
}

// silentSince returns the time since which all connections from a peer have been waiting for data. silent is false if
// one of them is handling a request, or if there is no connection.
func (t *Transport) silentSince(id raft.ServerID) (since time.Time, silent bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.inbound[id]
	if a == nil {
		return time.Time{}, false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lastReadStart, a.reading == a.conns
}

// leaderSilence identifies one uninterrupted period in which a Raft leader has sent nothing.
type leaderSilence struct {
	leader raft.ServerID
	since  time.Time
}

// isLeaderSilent reports whether the current leader has failed a probe and has sent nothing since.
func (t *Transport) isLeaderSilent(v RaftView) bool {
	s := t.silentLeader.Load()
	if s == nil {
		return false
	}
	since, silent := t.silentSince(s.leader)
	return silent && since.Equal(s.since) && v.Leader() == s.leader
}

// monitorLeaderSilence runs until the transport is closed. Every wakeup adds to the CPU time of an idle node, so requests
// from the leader do not reset a timer. Instead, it sleeps until the earliest time at which the leader can have been
// silent for long enough. On the leader itself, it sleeps until another leader sends a request.
func (t *Transport) monitorLeaderSilence() {
	timer := time.NewTimer(t.cfg.LeaderSilenceTimeout)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-t.ctx.Done():
			return
		}
		if v := t.raftView(); v != nil && v.State() == raft.Leader {
			select {
			case <-t.inbox.appendReceived:
			case <-t.ctx.Done():
				return
			}
		}
		timer.Reset(t.checkLeaderSilence())
	}
}

// checkLeaderSilence marks the leader as down if it has been silent for too long and fails a probe. It returns the time
// until the next check.
func (t *Transport) checkLeaderSilence() time.Duration {
	timeout := t.cfg.LeaderSilenceTimeout
	v := t.raftView()
	if v == nil || t.isLeaderSilent(v) {
		return timeout
	}
	leader := v.Leader()
	since, silent := t.silentSince(leader)
	if !silent {
		return timeout
	}
	if remaining := timeout - time.Since(since); remaining > 0 {
		return remaining
	}
	if t.probeTimesOut(leader) {
		t.silentLeader.Store(&leaderSilence{leader, since})
		if t.isLeaderSilent(v) && t.cfg.OnLeaderDown != nil {
			t.cfg.OnLeaderDown()
		}
	}
	return timeout
}

// probeTimesOut reports whether a peer fails to respond within LeaderProbeTimeout. If this process wakes up much too
// late, it was paused or starved and may not have read the response yet, so the timeout starts again.
func (t *Transport) probeTimesOut(id raft.ServerID) bool {
	waiting, stopWaiting := context.WithCancel(t.ctx)
	defer stopWaiting()
	t.inbox.wg.Go(func() {
		if _, err := t.probePeer(id); err == nil {
			stopWaiting()
		}
	})
	for {
		start := t.cfg.TimeSinceBoot()
		select {
		case <-waiting.Done():
			return false
		case <-time.After(t.cfg.LeaderProbeTimeout):
		}
		if t.cfg.TimeSinceBoot()-start < 2*t.cfg.LeaderProbeTimeout {
			return waiting.Err() == nil
		}
	}
}
