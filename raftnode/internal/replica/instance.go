package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
)

// Instance is one run of raft on this node, from start to shutdown. It is safe for concurrent use.
type Instance struct {
	Raft      *raft.Raft
	Transport *peer.Transport

	id         raft.ServerID
	log        *store.Log
	fsm        *fsm
	gaps       commandGaps
	startIndex uint64   // last index of the log when raft was started
	rejections struct { // entries rejected because a leadership transfer is stuck
		term  uint64
		times int
	}
	transfer chan struct{} // semaphore held while a leadership transfer is pending

	inFlightSince atomic.Pointer[time.Time] // when the leader proposed the entry in flight; nil if there is none

	config    *raft.Config // the configuration that raft was started with
	reloading sync.Mutex

	cancel context.CancelFunc
	wg     sync.WaitGroup // tracks the instance's goroutines
	down   chan struct{}  // closed when raft has been shut down

	committedConfig committedConfig
	staleness       stalenessTracker // how far the applied state trails the leader's
	leaderTime      lastLeaderTime
}

// Down returns a channel that is closed when raft has been shut down.
func (m *Instance) Down() <-chan struct{} { return m.down }

// Configuration returns the latest Raft configuration and its index. The index is [PendingIndex] if this node does
// not know the configuration to be committed.
func (m *Instance) Configuration() (raft.Configuration, uint64) {
	c := m.Raft.GetConfiguration().Configuration()
	return c, m.committedConfig.indexOf(c)
}

// reload changes the settings of a running raft.
func (m *Instance) reload(log *slog.Logger, change func(*raft.ReloadableConfig)) {
	m.reloading.Lock()
	defer m.reloading.Unlock()
	c := m.Raft.ReloadableConfig()
	before := c
	if change(&c); c == before {
		return
	}
	if err := m.Raft.ReloadConfig(c); err != nil {
		log.Warn("failed to reload Raft settings", "settings", fmt.Sprintf("%+v", c), "err", err)
	}
}

// IsRaftLeader reports whether raft considers this node the leader. It may not be ready to serve yet.
func (m *Instance) IsRaftLeader() bool { return m.Raft.State() == raft.Leader }

// Committed returns the index up to which the log is committed. On the leader, raft's own commit index can be higher;
// see canSyncAsync.
func (m *Instance) Committed() uint64 { return min(m.Raft.CommitIndex(), m.log.Durable()) }

// Applied returns the index up to which the state machine has applied the log. raft's AppliedIndex only reports what
// has been queued for the state machine, which after a restart is the whole log.
func (m *Instance) Applied() uint64 {
	queued := min(m.Raft.AppliedIndex(), m.log.Durable())
	return m.gaps.advance(m.fsm.Applied(), queued)
}

// LogEnd returns the position of the last log entry, or of the newest snapshot if that is later. raft does not update
// its last log index and term when it installs a snapshot.
func (m *Instance) LogEnd() peer.LogPosition {
	stats := m.Raft.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // always a number
		return n
	}
	log := peer.LogPosition{Index: number("last_log_index"), Term: number("last_log_term")}
	snapshot := peer.LogPosition{Index: number("last_snapshot_index"), Term: number("last_snapshot_term")}
	if snapshot.Index > log.Index {
		log = snapshot
	}
	log.SnapshotBytes = m.Transport.SnapshotBytesReceived()
	return log
}

// MayVote reports whether this node's vote may be needed. A voter still counts toward the quorum until its demotion
// is known to be committed.
func (m *Instance) MayVote() bool {
	c, _ := m.Configuration()
	return IsVoter(c, m.id) || IsVoter(m.committedConfig.get(), m.id)
}

// Contains reports whether a configuration lists a server.
func Contains(c raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == id })
}

// CountVoters returns the number of voters in a configuration.
func CountVoters(c raft.Configuration) (n int) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

// IsVoter reports whether a server is a voter in a configuration.
func IsVoter(c raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}

// transferTimeout limits the duration of a leadership transfer.
const transferTimeout = 2 * time.Second

// CommitWait returns the age of the oldest log entry that this node, as Raft leader, has not committed and
// applied; 0 if there is none.
func (r *Replica) CommitWait() time.Duration {
	if m := r.Instance(); m != nil {
		if since := m.inFlightSince.Load(); since != nil {
			return time.Since(*since)
		}
	}
	return 0
}

// TransferLeadership transfers Raft leadership to another voter, which saves the cluster an election timeout. It does
// nothing if this node is not the leader. It returns when the transfer completes, transferTimeout expires or ctx is
// done.
func (r *Replica) TransferLeadership(ctx context.Context) {
	m := r.Instance()
	if m == nil || !m.IsRaftLeader() {
		return
	}
	c, _ := m.Configuration()
	to := r.hooks.TransferTarget(c)
	if to == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.port.WithRTT(transferTimeout))
	defer cancel()
	select {
	case m.transfer <- struct{}{}:
	default:
		return // a transfer is already in progress
	}
	errCh := make(chan error, 1)
	go func() {
		err := m.Raft.LeadershipTransferToServer(to, raft.ServerAddress(to)).Error()
		<-m.transfer
		errCh <- err
	}()
	var err error
	select {
	case err = <-errCh:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil && m.IsRaftLeader() {
		r.cfg.Log.Warn("failed to transfer Raft leadership; remaining voters will elect a new leader", "err", err)
	}
}

// awaitTransfer waits for a pending leadership transfer to complete, because raft never completes the future if it
// shuts down before handling the transfer. A transfer can also hang (hashicorp/raft#696), so the wait is limited to
// transferTimeout.
func (m *Instance) awaitTransfer() {
	timer := time.NewTimer(transferTimeout)
	defer timer.Stop()
	select {
	case m.transfer <- struct{}{}:
	case <-timer.C:
	}
}

// canSyncAsync reports whether the log may sync entries in the background, after StoreLogs has returned. Only the
// leader may do so, and only for commands.
//
// raft sends entries to the followers after StoreLogs returns, so a commit would normally take two sequential syncs.
// Instead, the leader syncs in parallel with its followers (Raft thesis, section 10.2.1). However, raft counts the
// leader's copy immediately, so it may consider an entry committed before a quorum has it on disk, and a power
// failure on the leader could then lose the entry. Three rules make this safe:
//
//   - The state machine waits for the sync before applying an entry ([fsm.Apply]), so the entry has no visible effect
//     until then.
//   - Until the sync, no other node learns that the entry is committed ([Instance.Committed], and clampCommit in
//     package peer).
//   - If the node becomes a follower in the meantime, it acknowledges the entry only after the sync (respondAfterSync
//     in package peer).
//
// All other entries are synced synchronously, because raft permits the next configuration change as soon as the
// previous one and the first entry of the term are committed.
func canSyncAsync(r *raft.Raft, entries []*raft.Log) bool {
	return r != nil && r.State() == raft.Leader &&
		!slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
}
