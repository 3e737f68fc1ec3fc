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

// LeaderTerm is one term of this node as the Raft leader. It implements group commit, generates cluster time and
// serves linearizable reads, and it stops when the term is over. It is safe for concurrent use.
type LeaderTerm struct {
	Term     uint64
	Instance *Instance // the Raft instance that won the term

	raft     *raft.Raft
	fsm      *fsm
	clock    Clock
	recorder Recorder

	queue           *Queue
	verifier        *leaderVerifier
	leaderClock     *leaderClock
	lastProposed    lease.Time // cluster time of the last proposed entry
	applied         Notifier   // signaled when an entry of this term has been applied
	inFlight        chan struct{}
	entries         sync.WaitGroup
	closed          chan struct{}   // closed when raft has shut down
	termCtx         context.Context // canceled when an entry shows that the term is over
	cancelTerm      func()
	initFailed      atomic.Bool // prepare failed, so the term never served requests
	targetBatchSize int         // decaying maximum of recent batch sizes
}

func newLeaderTerm(r *Replica, m *Instance, term uint64) *LeaderTerm {
	termCtx, cancelTerm := context.WithCancel(context.Background())
	return &LeaderTerm{
		Term: term, Instance: m, raft: m.Raft, fsm: r.fsm, clock: r.cfg.Clock, recorder: r.cfg.Recorder,
		queue: NewQueue(), verifier: newLeaderVerifier(m, r.cfg.ID, term, r.port.WithRTT(verifyTimeout)),
		applied: NewNotifier(), inFlight: make(chan struct{}, maxInFlight), termCtx: termCtx, cancelTerm: cancelTerm,
		closed: m.down,
	}
}

// prepare makes the leader ready to serve. It waits until all previously committed entries are applied, and writes
// the cluster's settings if the log does not contain them yet.
func (l *LeaderTerm) prepare(ctx context.Context, settings lease.Settings, level lease.Level) error {
	start := time.Now()
	l.Instance.inFlightSince.Store(&start)
	defer l.Instance.inFlightSince.Store(nil)
	if err := awaitFuture(ctx, failOnShutdown(l.raft.Barrier(0), l.closed)); err != nil {
		return fmt.Errorf("barrier: %w", err)
	}
	// The barrier may have been committed in a later term. This term's clock must not start from that state, or from
	// a later leader's time.
	leaderTime, leads := l.Instance.leaderTime.startLeading(l.Term)
	if !leads || !l.IsCurrent() {
		return ErrNotLeader
	}
	var configured bool
	var now lease.Time
	l.fsm.Read(func(s *lease.State) {
		_, configured = s.Settings()
		now = s.Now()
	})
	l.lastProposed, l.leaderClock = now, newLeaderClock(l.clock, max(now, leaderTime))
	if configured {
		return nil
	}
	wall := time.Now()
	if err := CheckWallClock(wall); err != nil {
		return err
	}
	entry := lease.Entry{Term: l.Term, Now: l.now(), Wall: wall.UnixMicro(), Commands: []lease.Command{
		{Op: lease.OpConfigure, MinToken: lease.Token(wall.UnixMicro()), Settings: &settings, Level: level,
			Salt: rand.Uint64()}}}
	future := l.raft.Apply(lease.AppendEntry(nil, &entry), enqueueTimeout)
	if err := awaitFuture(ctx, failOnShutdown(future, l.closed)); err != nil {
		return fmt.Errorf("write cluster settings: %w", err)
	}
	if results, _ := future.Response().([]lease.Result); len(results) != 1 || results[0].Code != lease.OK {
		return errors.New("cluster settings were rejected")
	}
	return nil
}

// Push adds a proposal to the queue.
func (l *LeaderTerm) Push(p *Proposal, r QueueOptions) error { return l.queue.Push(p, r) }

// RaiseFeatureLevel raises the cluster's feature level. Every node must support the new level.
func (l *LeaderTerm) RaiseFeatureLevel(ctx context.Context, to lease.Level) error {
	p := Proposal{Command: lease.Append(nil, &lease.Command{Op: lease.OpConfigure, Level: to})}
	_, err := p.Await(ctx, func(p *Proposal) error { return l.Push(p, QueueOptions{Priority: true}) })
	return err
}

// IsCurrent reports whether this node is still the leader of l.Term.
func (l *LeaderTerm) IsCurrent() bool {
	return l.raft.State() == raft.Leader && l.raft.CurrentTerm() == l.Term
}

// Query executes a linearizable query, after a quorum of voters has confirmed this node's leadership. Remaining times
// in the result are measured from the start of the call, so no lease expires sooner after the call than the result
// states. The error is ErrNoQuorum, ErrNotLeader or ctx.Err().
func (l *LeaderTerm) Query(ctx context.Context, q lease.Query) (a lease.QueryResult, err error) {
	now := l.leaderClock.peek()
	if err := l.verifier.verify(ctx); err != nil {
		return a, err
	}
	if !l.fsm.ReadUnlessClosed(l.closed, func(s *lease.State) { a = s.QueryAt(q, now) }) {
		return a, ErrNotLeader
	}
	return a, nil
}

// now returns the cluster time of this leader's next entry.
func (l *LeaderTerm) now() lease.Time {
	now := l.leaderClock.stamp()
	l.Instance.leaderTime.record(l.Term, now)
	return now
}

// run proposes batches until ctx is done or the term is over.
func (l *LeaderTerm) run(ctx context.Context) {
	defer l.entries.Wait()
	defer l.queue.Close(ErrNotLeader)
	timer := time.NewTimer(0)
	defer timer.Stop()
	idle := time.NewTimer(commitNotifyDelay)
	defer idle.Stop()
	for {
		wait, propose, armed := l.nextWakeup()
		if armed {
			timer.Reset(wait)
		} else {
			timer.Stop()
		}
		tick := false
		select {
		case <-ctx.Done():
			return
		case <-l.termCtx.Done():
			return
		case <-l.applied:
			idle.Reset(commitNotifyDelay)
			continue
		case <-idle.C:
			if len(l.inFlight) == 0 { // else the next entry will carry the commit index
				l.sendCommits()
			}
			continue
		case <-timer.C:
			if !propose {
				continue // nextWakeup reads the clock
			}
			tick = true
		case <-l.queue.Ready():
		}
		if !l.acquireInFlightSlot(ctx) {
			return
		}
		l.linger(ctx)
		batch := l.queue.Take()
		l.targetBatchSize = max(len(batch), l.targetBatchSize*7/8)
		if len(batch) == 0 && !tick {
			<-l.inFlight
			continue
		}
		l.proposeBatch(batch)
	}
}

// acquireInFlightSlot blocks until fewer than maxInFlight entries are in flight, and takes a slot. Under load, the
// next batch grows in the meantime. It returns false if ctx is done or the term is over.
//
// With a slow disk, most time is spent here, so cluster time must keep advancing; otherwise leases would last several
// times their TTL. However, a renewal waiting in the next batch loses that time too. After diskStallTimeout, the disk
// is therefore considered stalled and cluster time stops until the renewals can proceed.
func (l *LeaderTerm) acquireInFlightSlot(ctx context.Context) bool {
	select {
	case l.inFlight <- struct{}{}:
		return true
	default:
	}
	ticker := time.NewTicker(clockReadInterval)
	defer ticker.Stop()
	for ticks := 0; ; {
		select {
		case <-ctx.Done():
			return false
		case <-l.termCtx.Done():
			return false
		case l.inFlight <- struct{}{}:
			return true
		case <-ticker.C:
			if ticks++; ticks <= int(diskStallTimeout/clockReadInterval) {
				l.now()
			}
		}
	}
}

// linger waits up to lingerTimeout for the queue to reach the size of recent batches. Callers that have just received
// a response tend to send their next command soon, and one full log entry is cheaper than several small ones. For the
// same reason, a large write waits briefly for a command that can overtake it.
func (l *LeaderTerm) linger(ctx context.Context) {
	wanted, timeout := l.targetBatchSize, lingerTimeout
	if l.queue.IsYielding() {
		wanted, timeout = 1, yieldTimeout
	} else if l.targetBatchSize <= smallBatchSize {
		return
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-l.queue.NotifyAtLen(wanted):
	case <-timer.C:
	case <-ctx.Done():
	}
}

// sendCommits sends the commit index to all other members. raft only sends it with the next entry or after
// commitTimeout, which would delay the followers' events and local reads by as much.
func (l *LeaderTerm) sendCommits() {
	for _, s := range l.Instance.servers() {
		if s.ID != l.Instance.id {
			l.Instance.wg.Go(func() { l.SendCommit(s.ID) })
		}
	}
}

// SendCommit sends the commit index to a member and waits for the response. It ignores failures, because raft sends
// the commit index again later.
func (l *LeaderTerm) SendCommit(to raft.ServerID) {
	l.Instance.Transport.SendCommit(to, l.Term, l.Instance.Committed())
}

// nextWakeup returns how long run may wait for proposals, and whether it must then propose an empty entry. armed is
// false if it may wait indefinitely.
//
// While leases exist, an entry is due at the earliest deadline and at least once per tickInterval, so that cluster
// time is not far behind after all nodes restart. The clock must also be read once per clockReadInterval; see
// [leaderClock.stamp]. Without leases, an entry is only needed to expire retained data.
func (l *LeaderTerm) nextWakeup() (wait time.Duration, propose, armed bool) {
	deadline, ok := l.fsm.nextDeadline()
	if !ok {
		cleanup := lease.Time(l.fsm.cleanup.Load())
		if cleanup <= l.lastProposed { // there is none, or its entry is already proposed
			return 0, false, false
		}
		return l.leaderClock.until(min(cleanup, l.lastProposed.Add(idleTickInterval))), true, true
	}
	due := l.lastProposed.Add(tickInterval)
	if deadline > l.lastProposed { // otherwise the entry that expires it is already proposed
		due = min(due, deadline)
	}
	wait = max(due.Sub(l.now()), 0)
	return min(wait, clockReadInterval), wait <= clockReadInterval, true
}

// proposeBatch stamps a batch with cluster time and proposes it as one log entry. The batch must be closed first,
// because a command added after the stamp would get too early a deadline.
func (l *LeaderTerm) proposeBatch(batch []*Proposal) {
	size := 0
	for _, p := range batch {
		size += len(p.Command)
	}
	start := time.Now()
	alone := len(l.inFlight) == 1 // read first: an earlier entry could grant a lease in between
	if _, leases := l.fsm.nextDeadline(); alone && !leases {
		l.leaderClock.catchUp()
	}
	l.lastProposed = l.now()
	data := lease.AppendEntryHeader(make([]byte, 0, size+32), l.Term, l.lastProposed, time.Now().UnixMicro(), len(batch))
	for _, p := range batch {
		data = append(data, p.Command...)
	}
	l.Instance.inFlightSince.Store(&start)
	future := l.raft.Apply(data, enqueueTimeout)
	l.entries.Add(1)
	go func() {
		defer l.entries.Done()
		l.deliverResults(batch, future)
		l.recorder.Batch(len(batch))
		l.recorder.Commit(time.Since(start).Seconds())
	}()
}

// deliverResults waits for an entry to be applied and passes each command's result to its proposal.
func (l *LeaderTerm) deliverResults(batch []*Proposal, future raft.ApplyFuture) {
	err := failOnShutdown(future, l.closed).Error() // after a shutdown the outcome is unknown
	l.Instance.inFlightSince.Store(nil)
	<-l.inFlight
	var results []lease.Result
	if err == nil {
		switch response := future.Response().(type) {
		case []lease.Result:
			results = response
		case error:
			err = response // this node cannot apply it; others may
		}
		if results == nil && err == nil {
			err = ErrNotLeader // the state machine ignored the entry because of its term
		}
	} else {
		err = classifyApplyError(err)
	}
	if err != nil {
		l.cancelTerm()
		for _, p := range batch {
			p.Done(lease.Result{}, err)
		}
		return
	}
	l.applied.Notify()
	for i, p := range batch {
		if left := results[i].RemainingBefore; left > 0 {
			l.recorder.RenewalMargin(float64(left) / float64(results[i].TTL))
		}
		p.Done(results[i], nil)
	}
}

// classifyApplyError wraps ErrNotApplied around the raft errors that prove an entry was not accepted. raft returns
// ErrRaftShutdown both before and after accepting an entry, so in that case the outcome is unknown.
func classifyApplyError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotApplied, err)
	}
	return err
}

// awaitFuture waits until f completes or ctx is done. The goroutine that it starts exits when f completes.
func awaitFuture(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// MinWallClock is a date before any cluster was created. With an earlier wall clock, a new cluster's fencing tokens
// could be lower than those of a previous cluster.
var MinWallClock = time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)

// CheckWallClock returns an error if the wall clock is before MinWallClock.
func CheckWallClock(now time.Time) error {
	if now.Before(MinWallClock) {
		return fmt.Errorf(
			"system time %s is before this program was built; correct the clock, "+
				"or fencing tokens would not exceed those of an earlier cluster", now.UTC().Format(time.RFC3339))
	}
	return nil
}
