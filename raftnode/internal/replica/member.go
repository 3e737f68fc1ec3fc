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

// Member is this node's part in Raft, from a start of raft to its end. It is safe for concurrent
// use.
type Member struct {
	Raft      *raft.Raft
	Transport *peer.Transport

	id         raft.ServerID
	log        *store.Log
	machine    *machine
	gaps       commandGaps
	startIndex uint64   // last index of the log when raft was started
	refusals   struct { // of entries, because a transfer of leadership hangs
		term  uint64
		times int
	}
	transfer chan struct{} // holds a value while raft has not answered a transfer of leadership

	waiting atomic.Pointer[time.Time] // when this Raft leader proposed the entry that is not applied; nil: none

	config    *raft.Config // with which raft was started
	reloading sync.Mutex

	cancel context.CancelFunc
	work   sync.WaitGroup // its goroutines
	down   chan struct{}  // closed when raft has been shut down

	configured configured
	fresh      freshness // of the state that this member has applied
	heard      heardTime
}

// Down returns a channel that is closed when raft has been shut down.
func (m *Member) Down() <-chan struct{} { return m.down }

// Configuration returns Raft's latest configuration and its index, which is [Pending] if this node
// does not know that the configuration is committed.
func (m *Member) Configuration() (raft.Configuration, uint64) {
	c := m.Raft.GetConfiguration().Configuration()
	return c, m.configured.indexOf(c)
}

// reload changes the settings of a running raft.
func (m *Member) reload(log *slog.Logger, change func(*raft.ReloadableConfig)) {
	m.reloading.Lock()
	defer m.reloading.Unlock()
	c := m.Raft.ReloadableConfig()
	before := c
	if change(&c); c == before {
		return
	}
	if err := m.Raft.ReloadConfig(c); err != nil {
		log.Warn("raft refused a change of its settings", "settings", fmt.Sprintf("%+v", c), "err", err)
	}
}

// IsRaftLeader reports whether raft considers this node the leader. It may not be ready to serve yet.
func (m *Member) IsRaftLeader() bool { return m.Raft.State() == raft.Leader }

// Committed returns the index up to which the log is committed. For a Raft leader, raft's own
// commit index can be higher: see syncsLater.
func (m *Member) Committed() uint64 { return min(m.Raft.CommitIndex(), m.log.Durable()) }

// Applied returns the index up to which the state machine has applied the log. raft's own AppliedIndex only
// says what was queued for the state machine, which after a restart is the whole log.
func (m *Member) Applied() uint64 {
	queued := min(m.Raft.AppliedIndex(), m.log.Durable())
	return m.gaps.advance(m.machine.Applied(), queued)
}

// LogEnd returns the last entry of this member's log, or of its newest snapshot if the log ends
// there: raft's own numbers of the log do not change when a snapshot is installed.
func (m *Member) LogEnd() peer.LogEnd {
	stats := m.Raft.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // always a number
		return n
	}
	log := peer.LogEnd{Index: number("last_log_index"), Term: number("last_log_term")}
	snapshot := peer.LogEnd{Index: number("last_snapshot_index"), Term: number("last_snapshot_term")}
	if snapshot.Index > log.Index {
		log = snapshot
	}
	log.Arrived = m.Transport.SnapshotArrived()
	return log
}

// MayVote reports whether this node's vote may be needed. A voter whose demotion is not known to be
// committed still counts for a majority.
func (m *Member) MayVote() bool {
	c, _ := m.Configuration()
	return Votes(c, m.id) || Votes(m.configured.committed(), m.id)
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

// Votes reports whether a server is a voter of a configuration.
func Votes(c raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}

// handOverTimeout bounds a transfer of Raft leadership.
const handOverTimeout = 2 * time.Second

// CommitWait returns the age of the oldest log entry that this node, as Raft leader, has not committed and
// applied; 0 if there is none.
func (r *Replica) CommitWait() time.Duration {
	if m := r.Member(); m != nil {
		if since := m.waiting.Load(); since != nil {
			return time.Since(*since)
		}
	}
	return 0
}

// HandOver transfers Raft leadership to another voter, which saves the others an election timeout.
// It does nothing if this node does not lead. It returns after the transfer, after handOverTimeout,
// or with ctx.
func (r *Replica) HandOver(ctx context.Context) {
	m := r.Member()
	if m == nil || !m.IsRaftLeader() {
		return
	}
	c, _ := m.Configuration()
	to := r.group.Successor(c)
	if to == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.port.Within(handOverTimeout))
	defer cancel()
	select {
	case m.transfer <- struct{}{}:
	default:
		return // a transfer is under way
	}
	answer := make(chan error, 1)
	go func() {
		err := m.Raft.LeadershipTransferToServer(to, raft.ServerAddress(to)).Error()
		<-m.transfer
		answer <- err
	}()
	var err error
	select {
	case err = <-answer:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil && m.IsRaftLeader() {
		r.cfg.Log.Warn("could not hand Raft leadership over; the others elect a new leader", "err", err)
	}
}

// endTransfer waits until raft has answered a transfer of leadership. If raft is shut down before
// it looks at the transfer, it never answers (guard 8). A transfer that hangs (guard 7) is not
// waited for.
func (m *Member) endTransfer() {
	timer := time.NewTimer(handOverTimeout)
	defer timer.Stop()
	select {
	case m.transfer <- struct{}{}:
	case <-timer.C:
	}
}

// syncsLater reports whether this node's log may sync entries in the background, after StoreLogs
// has returned. Only a Raft leader may, and only commands.
//
// raft sends entries to the followers when StoreLogs has returned. A commit would take two syncs,
// one after the other. Instead, the leader syncs while its followers do (Ongaro's thesis, section
// 10.2.1). But raft counts the leader's copy at once, so it may consider an entry committed that no
// majority has on disk. If the leader lost its power then, the entry could be lost. Therefore:
//
//   - The state machine waits for the sync before it applies an entry ([machine.Apply]). Until then
//     nobody sees an effect.
//   - No other node learns that the entry is committed ([Member.Committed], clampCommit in peer).
//   - If the node follows another leader meanwhile, it acknowledges the entry after the sync
//     (afterSync in peer).
//
// Other entries are synced first. raft allows the next change of the configuration when the last
// one, and the first entry of the term, are committed.
func syncsLater(r *raft.Raft, entries []*raft.Log) bool {
	return r != nil && r.State() == raft.Leader &&
		!slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
}
