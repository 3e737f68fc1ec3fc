package replica

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// leaderVerifier checks with a quorum of voters that this node is still the leader of its term, as a linearizable
// read requires (ReadIndex, Raft thesis section 6.4).
//
// It replaces raft's VerifyLeader, which also counts non-voters and responses to requests sent before the call.
// leaderVerifier only counts voters' responses to AppendEntries requests sent after the call. Concurrent callers
// share a batch, but a caller only joins a batch that has not started yet.
type leaderVerifier struct {
	member  heartbeatSender
	self    raft.ServerID
	term    uint64
	timeout time.Duration // per batch

	mu               sync.Mutex
	acks             map[raft.ServerID]uint64 // highest request number that each peer has acknowledged in this term
	acked            Notifier                 // signaled when acks changes
	next             *readBatch               // the batch that has not started yet
	running          bool
	heartbeatPending atomic.Bool // a sendHeartbeats call is in progress
}

// heartbeatSender is the subset of [Instance] that a leaderVerifier uses.
type heartbeatSender interface {
	servers() []raft.Server // of the latest configuration
	LastSent() uint64       // sequence number of the last AppendEntries request
	leadsIn(term uint64) bool
	sendHeartbeats() // blocks until raft responds
	Down() <-chan struct{}
}

var _ heartbeatSender = (*Instance)(nil)

func (m *Instance) servers() []raft.Server { return m.Raft.GetConfiguration().Configuration().Servers }

// LastSent returns the number of AppendEntries requests that this instance has sent.
func (m *Instance) LastSent() uint64 { return m.Transport.LastSent() }

// leadsIn reports whether raft considers this node the leader of term. In a single-voter cluster this is the only
// evidence available. In a larger cluster the acknowledgments are what matters: a quorum that was still in this term
// after the read arrived cannot have elected another leader by then.
func (m *Instance) leadsIn(term uint64) bool { return m.IsRaftLeader() && m.Raft.CurrentTerm() == term }

// sendHeartbeats makes raft send heartbeats and ignores the result. It also returns on shutdown, because raft never
// completes a call that it had not yet received by then.
func (m *Instance) sendHeartbeats() { _ = failOnShutdown(m.Raft.VerifyLeader(), m.down).Error() }

type readBatch struct {
	done chan struct{}
	err  error
}

const (
	verifyTimeout       = time.Second // per batch; a leader that cannot reach a quorum in this time has lost it
	verifyRetryInterval = 20 * time.Millisecond
)

func newLeaderVerifier(m heartbeatSender, self raft.ServerID, term uint64, timeout time.Duration) *leaderVerifier {
	return &leaderVerifier{member: m, self: self, term: term, timeout: timeout, acks: map[raft.ServerID]uint64{},
		acked: NewNotifier()}
}

// recordAck records that peer responded successfully to the AppendEntries request with the given sequence number.
func (c *leaderVerifier) recordAck(peer raft.ServerID, term, number uint64) {
	if term != c.term {
		return
	}
	c.mu.Lock()
	c.acks[peer] = max(c.acks[peer], number)
	c.mu.Unlock()
	c.acked.Notify()
}

// verify returns nil once a quorum of voters has confirmed this node's leadership in a batch that started after the
// call. At that point, this node has applied every write that was acknowledged before the call.
func (c *leaderVerifier) verify(ctx context.Context) error {
	c.mu.Lock()
	if c.next == nil {
		c.next = &readBatch{done: make(chan struct{})}
	}
	batch := c.next
	if !c.running {
		c.running = true
		go c.runBatches()
	}
	c.mu.Unlock()
	select {
	case <-batch.done:
		return batch.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runBatches verifies one batch after another until no callers are waiting.
func (c *leaderVerifier) runBatches() {
	for {
		c.mu.Lock()
		batch := c.next
		c.next = nil
		if batch == nil {
			c.running = false
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
		batch.err = c.awaitQuorum(c.member.servers, c.timeout)
		close(batch.done)
	}
}

// awaitQuorum returns nil once a quorum of voters has acknowledged a request sent after the call.
func (c *leaderVerifier) awaitQuorum(servers func() []raft.Server, timeout time.Duration) error {
	after := c.member.LastSent()
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	hasQuorum := func() bool {
		current := servers()
		c.mu.Lock()
		defer c.mu.Unlock()
		return hasQuorumAcks(current, c.self, c.acks, after)
	}
	for {
		if !c.member.leadsIn(c.term) {
			return ErrNotLeader
		}
		if hasQuorum() {
			return nil
		}
		c.triggerHeartbeats()
		retry := time.NewTimer(verifyRetryInterval)
		inTime := c.awaitAcks(hasQuorum, retry.C, deadline.C)
		retry.Stop()
		if !inTime {
			return ErrNoQuorum
		}
	}
}

// triggerHeartbeats makes raft send heartbeats immediately. At most one such call is outstanding, because raft's
// channel for them is small and is not drained while raft writes to disk.
func (c *leaderVerifier) triggerHeartbeats() {
	if c.heartbeatPending.CompareAndSwap(false, true) {
		go func() {
			defer c.heartbeatPending.Store(false)
			c.member.sendHeartbeats()
		}()
	}
}

// awaitAcks waits for a quorum or for the next retry. It returns false if the deadline fires first.
func (c *leaderVerifier) awaitAcks(hasQuorum func() bool, retry, deadline <-chan time.Time) bool {
	for {
		select {
		case <-c.acked:
			if hasQuorum() {
				return true
			}
		case <-retry:
			return true
		case <-c.member.Down(): // raft has been shut down
			return true
		case <-deadline:
			return false
		}
	}
}

// hasQuorumAcks reports whether a quorum of voters has acknowledged a request with a sequence number greater than
// after. This node counts as having done so if it is a voter.
func hasQuorumAcks(servers []raft.Server, self raft.ServerID, acks map[raft.ServerID]uint64, after uint64) bool {
	voters, acked := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == self || acks[s.ID] > after {
			acked++
		}
	}
	return 2*acked > voters
}
