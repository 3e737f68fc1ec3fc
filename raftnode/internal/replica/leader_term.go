package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// LeaderTerm does the work of the Raft leader for one term in which this node leads. It batches commands into log
// entries (group commit), generates cluster time and serves linearizable reads. It stops when the term is over, and is
// safe for concurrent use.
type LeaderTerm struct {
	Term     uint64
	Instance *Instance // the Raft instance that won the term

	raft     *raft.Raft
	fsm      *fsm
	clock    Clock
	recorder Recorder

	queue            *Queue
	verifier         *leaderVerifier
	leaderClock      *leaderClock
	lastProposedTime lease.ClusterTime // cluster time of the last proposed entry
	entryApplied     Notifier          // signaled when an entry of this term has been applied
	inFlightSem      chan struct{}     // holds one element per entry that is proposed but not yet applied
	deliveryWG       sync.WaitGroup    // tracks the goroutines that run deliverResults
	raftShutdownCh   chan struct{}     // closed when raft has shut down
	termCtx          context.Context   // canceled when this term can no longer serve requests
	cancelTerm       func()
	initFailed       atomic.Bool // initialization failed, so the term never served requests
	targetBatchSize  int         // decaying maximum of recent batch sizes
}

func newLeaderTerm(r *Replica, m *Instance, term uint64) *LeaderTerm {
	termCtx, cancelTerm := context.WithCancel(context.Background())
	return &LeaderTerm{
		Term:           term,
		Instance:       m,
		raft:           m.Raft,
		fsm:            r.fsm,
		clock:          r.cfg.Clock,
		recorder:       r.cfg.Recorder,
		queue:          NewQueue(),
		verifier:       newLeaderVerifier(m, r.cfg.ID, term, r.peerMux.WithRTTAllowance(verifyLeaderTimeout)),
		entryApplied:   NewNotifier(),
		inFlightSem:    make(chan struct{}, maxEntriesInFlight),
		termCtx:        termCtx,
		cancelTerm:     cancelTerm,
		raftShutdownCh: m.shutdownCh,
	}
}

// initialize makes the leader ready to serve. It waits until all previously committed entries are applied, and writes
// the cluster's settings if the log does not contain them yet.
func (l *LeaderTerm) initialize(ctx context.Context, settings lease.Settings, level lease.FeatureLevel) error {
	start := time.Now()
	l.Instance.entryInFlightSince.Store(&start)
	defer l.Instance.entryInFlightSince.Store(nil)
	if err := awaitFuture(ctx, failOnShutdown(l.raft.Barrier(0), l.raftShutdownCh)); err != nil {
		return fmt.Errorf("wait for earlier log entries to be applied: %w", err)
	}
	// This node may have lost leadership while it waited for the barrier. The state's cluster time and the time last
	// received from a leader could then belong to a later term. This term's clock must not start from either of them.
	leaderTime, leads := l.Instance.leaderTime.claimTerm(l.Term)
	if !leads || !l.IsCurrent() {
		return ErrNotLeader
	}
	var configured bool
	var now lease.ClusterTime
	l.fsm.ReadState(func(s *lease.State) {
		_, configured = s.Settings()
		now = s.Now()
	})
	l.lastProposedTime, l.leaderClock = now, newLeaderClock(l.clock, max(now, leaderTime))
	if configured {
		return nil
	}
	wall := time.Now()
	if err := CheckWallClock(wall); err != nil {
		return err
	}
	entry := lease.Entry{Term: l.Term, Now: l.advanceClusterTime(), WallMicros: wall.UnixMicro(), Commands: []lease.Command{
		{Op: lease.OpConfigure, MinToken: lease.Token(wall.UnixMicro()), Settings: &settings, FeatureLevel: level,
			TombstoneSalt: rand.Uint64()}}}
	future := l.raft.Apply(lease.AppendEntry(nil, &entry), raftEnqueueTimeout)
	if err := awaitFuture(ctx, failOnShutdown(future, l.raftShutdownCh)); err != nil {
		return fmt.Errorf("write cluster settings: %w", err)
	}
	if results, _ := future.Response().([]lease.Result); len(results) != 1 || results[0].Code != lease.OK {
		return errors.New("the state machine rejected the initial cluster settings")
	}
	return nil
}

// Push adds a proposal to the queue.
func (l *LeaderTerm) Push(p *Proposal, r QueueOptions) error { return l.queue.Push(p, r) }

// RaiseFeatureLevel raises the cluster's feature level. Every node must support the new level.
func (l *LeaderTerm) RaiseFeatureLevel(ctx context.Context, to lease.FeatureLevel) error {
	p := Proposal{Command: lease.AppendMessage(nil, &lease.Command{Op: lease.OpConfigure, FeatureLevel: to})}
	_, err := p.SubmitAndWait(ctx, func(p *Proposal) error { return l.Push(p, QueueOptions{MayUseReservedCapacity: true}) })
	return err
}

// IsCurrent reports whether this node is still the leader of l.Term.
func (l *LeaderTerm) IsCurrent() bool {
	return l.raft.State() == raft.Leader && l.raft.CurrentTerm() == l.Term
}

// Query executes a linearizable query, after a quorum of voters has confirmed this node's leadership. The error is
// ErrNoQuorum, ErrNotLeader or ctx.Err().
//
// The remaining time of each lease in the result is measured from when Query was called, not from when it returns.
// A caller that counts from the time of its request therefore never overestimates a lease.
func (l *LeaderTerm) Query(ctx context.Context, q lease.Query) (a lease.QueryResult, err error) {
	now := l.leaderClock.peek()
	if err := l.verifier.verify(ctx); err != nil {
		return a, err
	}
	if !l.fsm.ReadStateUnlessDone(l.raftShutdownCh, func(s *lease.State) { a = s.QueryAt(q, now) }) {
		return a, ErrNotLeader
	}
	return a, nil
}

// advanceClusterTime advances cluster time and returns it. It also records the time for the transport, which sends it
// to the followers.
func (l *LeaderTerm) advanceClusterTime() lease.ClusterTime {
	now := l.leaderClock.advance()
	l.Instance.leaderTime.record(l.Term, now)
	return now
}

// MinWallClock is the earliest system time at which a cluster may be bootstrapped or recovered. Fencing tokens
// start at the system time, so with a clock that is far in the past, a new cluster could issue lower tokens than a
// previous one did.
var MinWallClock = time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)

// CheckWallClock returns an error if the wall clock is before MinWallClock.
func CheckWallClock(now time.Time) error {
	if now.Before(MinWallClock) {
		return fmt.Errorf(
			"system time %s is before this program was built, so new fencing tokens could be lower than those "+
				"of an earlier cluster. To fix: correct the clock", now.UTC().Format(time.RFC3339))
	}
	return nil
}
