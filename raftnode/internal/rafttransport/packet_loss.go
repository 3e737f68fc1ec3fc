package rafttransport

import (
	"math/bits"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/membership/liveness"
	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	// minLossDelay is a little less than the 200 ms for which Linux waits at least before it resends a lone segment. A
	// faster heartbeat was not delayed by a loss.
	minLossDelay = 150 * time.Millisecond

	// lossyHeartbeats is how many of its last 64 heartbeats a loss must have delayed for a link to count as lossy. On
	// average, that takes a loss of 5% in each direction. A brief outage delays only one.
	lossyHeartbeats = 6

	// linkHistoryTTL is how long a link's history counts after the last response. It outlasts an election, because a
	// lossy leader may be deposed and elected again.
	linkHistoryTTL = 2 * liveness.DeadTimeout

	// formerLeaderWatchTTL is how long a node keeps watching for losses after it has led, or has last reported one.
	formerLeaderWatchTTL = time.Minute
)

// linkHistory describes the recent heartbeats between this node and a peer. Those without a response are left out,
// because a peer that is down says nothing about the network.
type linkHistory struct {
	delayed      uint64 // one bit for each heartbeat, set if a lost packet delayed it; the lowest is the latest
	lastResponse time.Time
}

func (h linkHistory) isCurrent(now time.Time) bool { return now.Sub(h.lastResponse) <= linkHistoryTTL }

// withResponse returns the history after a response at the time now.
func (h linkHistory) withResponse(now time.Time, delayedByLoss bool) linkHistory {
	next := linkHistory{lastResponse: now}
	if h.isCurrent(now) {
		next.delayed = h.delayed << 1
	}
	if delayedByLoss {
		next.delayed |= 1
	}
	return next
}

// lossyVotersInQuorum returns the voters whose links are lossy, if the node self reaches no quorum without one of them.
// Otherwise it returns nil, because commits then do not wait for those links. A follower has only its link to the leader.
func lossyVotersInQuorum(
	self raft.ServerID, voters []raft.ServerID, links map[raft.ServerID]linkHistory, now time.Time,
) (lossy []raft.ServerID) {
	good := 0
	for _, id := range voters {
		switch h := links[id]; {
		case id == self:
			good++
		case !h.isCurrent(now):
		case bits.OnesCount64(h.delayed) >= lossyHeartbeats:
			lossy = append(lossy, id)
		default:
			good++
		}
	}
	if 2*good > len(voters) {
		return nil
	}
	return lossy
}

// lossMonitor holds the history of a node's links. The zero value is ready to use, and all methods are safe for concurrent
// use.
type lossMonitor struct {
	mu    sync.Mutex
	links map[raft.ServerID]linkHistory

	lastReport atomic.Pointer[time.Time] // the last call of Config.OnPacketLoss
}

func (m *lossMonitor) recordResponse(id raft.ServerID, delayedByLoss bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.links == nil {
		m.links = make(map[raft.ServerID]linkHistory)
	}
	m.links[id] = m.links[id].withResponse(time.Now(), delayedByLoss)
}

func (m *lossMonitor) lossyVoters(self raft.ServerID, voters []raft.ServerID) []raft.ServerID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return lossyVotersInQuorum(self, voters, m.links, time.Now())
}

func (m *lossMonitor) removePeer(id raft.ServerID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.links, id)
}

// checkForPacketLoss records a heartbeat between this node and a peer, and calls Config.OnPacketLoss if necessary. Only
// a new loss leads to a call, so the calls end with the losses.
func (s *rpcSender) checkForPacketLoss(id raft.ServerID, delayedByLoss bool) {
	s.lossMonitor.recordResponse(id, delayedByLoss)
	if v := s.raftView(); delayedByLoss && v != nil && s.cfg.OnPacketLoss != nil {
		if lossy := s.lossMonitor.lossyVoters(s.cfg.ID, v.Voters()); len(lossy) > 0 {
			s.lossMonitor.lastReport.Store(new(time.Now()))
			s.cfg.OnPacketLoss(lossy)
		}
	}
}

// requestLossDetector finds the heartbeats that a lost packet delayed on one outbound connection. It is not safe for
// concurrent use.
//
// The duration alone does not tell: a busy process, a slow disk and a distant peer delay requests too. But the kernel
// acknowledges a heartbeat in time even if the process does not run, so only the network causes its retransmission. That
// is not true of a request with several segments, whose delayed acknowledgment triggers a tail loss probe (RFC 8985).
type requestLossDetector struct {
	count func() (retransmissions uint32, known bool)

	baseline    uint32 // the count before the current heartbeat
	hasBaseline bool   // false during and after any other request
}

// beforeRequest must be called before each request. It makes a system call only for the first of consecutive heartbeats.
func (d *requestLossDetector) beforeRequest(req *request) {
	switch {
	case !req.isHeartbeat():
		d.hasBaseline = false
	case !d.hasBaseline:
		d.baseline, d.hasBaseline = d.count()
	}
}

// wasDelayed reports whether the request that has just completed is a heartbeat that a lost packet delayed, given how
// long it took. It makes a system call only for a slow heartbeat.
func (d *requestLossDetector) wasDelayed(took time.Duration) bool {
	if took < minLossDelay || !d.hasBaseline {
		return false
	}
	before := d.baseline
	d.baseline, d.hasBaseline = d.count()
	return d.hasBaseline && d.baseline != before
}

// isWatchingAsFormerLeader reports whether this node has led recently, or has kept losing packets since it did.
func (s *rpcSender) isWatchingAsFormerLeader() bool {
	led, reported := s.lastHeartbeat.Load(), s.lossMonitor.lastReport.Load()
	return led != nil && time.Since(led.sentAt) < formerLeaderWatchTTL ||
		reported != nil && time.Since(*reported) < formerLeaderWatchTTL
}

// responseLossDetector finds the responses to heartbeats that a former Raft leader had to send again on one accepted
// connection. Heavy loss can depose a leader within seconds, before it has enough heartbeats of its own to judge, and then
// still stalls its clients. On other followers it does nothing. It is not safe for concurrent use.
type responseLossDetector struct {
	sender *rpcSender
	leader raft.ServerID
	conn   net.Conn

	pending         bool   // the previous request was a heartbeat
	retransmissions uint32 // the kernel's count before the response to it
}

// observe must be called with each request before it is served. A request proves that the previous response has arrived.
func (d *responseLossDetector) observe(req *request) {
	watch := req.isHeartbeat() && d.sender.isWatchingAsFormerLeader()
	if !watch && !d.pending {
		return
	}
	count, known := peer.Retransmissions(d.conn)
	if known && d.pending {
		d.sender.checkForPacketLoss(d.leader, count != d.retransmissions)
	}
	d.pending, d.retransmissions = watch && known, count
}

func (r *request) isHeartbeat() bool { return r.Append != nil && isHeartbeat(r.Append) }
