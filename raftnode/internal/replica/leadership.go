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

// Leadership is one term of this node as Raft leader: group commit, cluster time, and the
// confirmation of reads. It ends with its term. It is safe for concurrent use.
type Leadership struct {
	Term   uint64
	Member *Member // the part in Raft that leads

	raft     *raft.Raft
	machine  *machine
	clock    Clock
	recorder Recorder

	queue    *Queue
	confirms *confirmer
	stamps   *stamper
	sealed   lease.Time // stamp of the last entry proposed
	applied  Notifier   // has a value when an entry of this leadership was applied
	inFlight chan struct{}
	entries  sync.WaitGroup
	closed   chan struct{}   // when raft has been shut down
	over     context.Context // ends when an entry shows that the term is over
	setOver  func()
	failed   atomic.Bool // it could not begin to serve
	usual    int         // commands in the last batches
}

func newLeadership(r *Replica, m *Member, term uint64) *Leadership {
	over, setOver := context.WithCancel(context.Background())
	return &Leadership{
		Term: term, Member: m, raft: m.Raft, machine: r.machine, clock: r.cfg.Clock, recorder: r.cfg.Recorder,
		queue: NewQueue(), confirms: newConfirmer(m, r.cfg.ID, term, r.port.Within(confirmTimeout)),
		applied: NewNotifier(), inFlight: make(chan struct{}, maxInFlight), over: over, setOver: setOver,
		closed: m.down,
	}
}

// prepare makes the leadership ready to serve: this node has applied all entries committed before,
// and the log has the group's settings.
func (l *Leadership) prepare(ctx context.Context, settings lease.Settings, level lease.Level) error {
	began := time.Now()
	l.Member.waiting.Store(&began)
	defer l.Member.waiting.Store(nil)
	if err := wait(ctx, failOnShutdown(l.raft.Barrier(0), l.closed)); err != nil {
		return fmt.Errorf("barrier: %w", err)
	}
	// The barrier may have been committed in a later term. Its state is no base for this term's
	// clock, and neither is the time of a later leader.
	heard, leads := l.Member.heard.lead(l.Term)
	if !leads || !l.Current() {
		return ErrNotLeader
	}
	var booted bool
	var now lease.Time
	l.machine.Read(func(s *lease.State) {
		_, booted = s.Settings()
		now = s.Now()
	})
	l.sealed, l.stamps = now, newStamper(l.clock, max(now, heard))
	if booted {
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
	if err := wait(ctx, failOnShutdown(future, l.closed)); err != nil {
		return fmt.Errorf("write the group's settings: %w", err)
	}
	if results, _ := future.Response().([]lease.Result); len(results) != 1 || results[0].Code != lease.OK {
		return errors.New("the group's settings were refused")
	}
	return nil
}

// Push adds a proposal to the queue.
func (l *Leadership) Push(p *Proposal, r Rank) error { return l.queue.Push(p, r) }

// Raise raises the feature level of the group. Every sidecar must know the level.
func (l *Leadership) Raise(ctx context.Context, to lease.Level) error {
	p := Proposal{Command: lease.Append(nil, &lease.Command{Op: lease.OpConfigure, Level: to})}
	_, err := p.Await(ctx, func(p *Proposal) error { return l.Push(p, Rank{Priority: true}) })
	return err
}

// Current reports whether this node still leads in the term of the leadership.
func (l *Leadership) Current() bool {
	return l.raft.State() == raft.Leader && l.raft.CurrentTerm() == l.Term
}

// Answer answers a query once a majority of voters has confirmed this leader. Its times count until
// the call, so that no lease ends sooner after the call than the answer says. The error is
// ErrNoQuorum, ErrNotLeader or that of ctx.
func (l *Leadership) Answer(ctx context.Context, q lease.Query) (a lease.Answer, err error) {
	now := l.stamps.peek()
	if err := l.confirms.confirm(ctx); err != nil {
		return a, err
	}
	if !l.machine.ReadUntil(l.closed, func(s *lease.State) { a = s.AnswerAt(q, now) }) {
		return a, ErrNotLeader
	}
	return a, nil
}

// now returns the cluster time of this leader's next entry.
func (l *Leadership) now() lease.Time {
	now := l.stamps.stamp()
	l.Member.heard.note(l.Term, now)
	return now
}

// run proposes batches until ctx or the term ends.
func (l *Leadership) run(ctx context.Context) {
	defer l.entries.Wait()
	defer l.queue.Close(ErrNotLeader)
	timer := time.NewTimer(0)
	defer timer.Stop()
	quiet := time.NewTimer(commitPause)
	defer quiet.Stop()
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
		case <-l.over.Done():
			return
		case <-l.applied:
			quiet.Reset(commitPause)
			continue
		case <-quiet.C:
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
		if !l.awaitTurn(ctx) {
			return
		}
		l.gather(ctx)
		batch := l.queue.Take()
		l.usual = max(len(batch), l.usual*7/8)
		if len(batch) == 0 && !tick {
			<-l.inFlight
			continue
		}
		l.seal(batch)
	}
}

// awaitTurn waits until less than maxInFlight entries are on their way: under load, the batch grows
// meanwhile. It returns false if ctx or the term ends.
//
// With a slow disk most of the time passes here. So awaitTurn goes on looking at the clock, or leases
// would last for several times their TTL. A renewal that waits for the batch loses that time too. So
// after slowWait the disk counts as stalled, and cluster time waits for the renewals.
func (l *Leadership) awaitTurn(ctx context.Context) bool {
	select {
	case l.inFlight <- struct{}{}:
		return true
	default:
	}
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for looks := 0; ; {
		select {
		case <-ctx.Done():
			return false
		case <-l.over.Done():
			return false
		case l.inFlight <- struct{}{}:
			return true
		case <-look.C:
			if looks++; looks <= int(slowWait/lookEvery) {
				l.now()
			}
		}
	}
}

// gather waits until as many commands wait as in the last batches, for gatherTime at most. Callers that
// have just been answered soon send their next command, and a full log entry costs less than several.
// For the same reason, a large value waits for one command that can pass it.
func (l *Leadership) gather(ctx context.Context) {
	wanted, within := l.usual, gatherTime
	if l.queue.Yields() {
		wanted, within = 1, yieldTime
	} else if l.usual <= fewCommands {
		return
	}
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case <-l.queue.Reached(wanted):
	case <-timer.C:
	case <-ctx.Done():
	}
}

// sendCommits sends the commit index to all members. raft sends it only with the next entry, or
// after commitTimeout, and their events and local reads would be as late.
func (l *Leadership) sendCommits() {
	for _, s := range l.Member.servers() {
		if s.ID != l.Member.id {
			l.Member.work.Go(func() { l.SendCommit(s.ID) })
		}
	}
}

// SendCommit sends the commit index to a member and waits for its answer. It ignores failures,
// because raft repeats the commit index.
func (l *Leadership) SendCommit(to raft.ServerID) {
	l.Member.Transport.SendCommit(to, l.Term, l.Member.Committed())
}

// nextWakeup returns how long run may wait for proposals, and whether it must then propose an empty entry.
// armed is false if it may wait indefinitely.
//
// While leases exist, an entry is due at the earliest deadline and at least every tickEvery, so that cluster
// time is not far behind after all nodes restart. The clock must also be read every lookEvery, see
// [stamper.stamp]. Without leases, an entry is only needed to expire retained data.
func (l *Leadership) nextWakeup() (wait time.Duration, propose, armed bool) {
	deadline, ok := l.machine.nextDeadline()
	if !ok {
		cleanup := lease.Time(l.machine.cleanup.Load())
		if cleanup <= l.sealed { // there is none, or its entry is already proposed
			return 0, false, false
		}
		return l.stamps.until(min(cleanup, l.sealed.Add(idleTickInterval))), true, true
	}
	due := l.sealed.Add(tickEvery)
	if deadline > l.sealed { // otherwise the entry that expires it is already proposed
		due = min(due, deadline)
	}
	wait = max(due.Sub(l.now()), 0)
	return min(wait, lookEvery), wait <= lookEvery, true
}

// seal stamps a closed batch and proposes it. A command that joined after the stamp would have too
// early a deadline.
func (l *Leadership) seal(batch []*Proposal) {
	size := 0
	for _, p := range batch {
		size += len(p.Command)
	}
	began := time.Now()
	alone := len(l.inFlight) == 1 // read first: an earlier entry could grant a lease in between
	if _, leases := l.machine.nextDeadline(); alone && !leases {
		l.stamps.catchUp()
	}
	l.sealed = l.now()
	data := lease.AppendEntryHead(make([]byte, 0, size+32), l.Term, l.sealed, time.Now().UnixMicro(), len(batch))
	for _, p := range batch {
		data = append(data, p.Command...)
	}
	l.Member.waiting.Store(&began)
	future := l.raft.Apply(data, enqueueTimeout)
	l.entries.Add(1)
	go func() {
		defer l.entries.Done()
		l.deliver(batch, future)
		l.recorder.Batch(len(batch))
		l.recorder.Commit(time.Since(began).Seconds())
	}()
}

// deliver waits for an entry and passes on the result of each command.
func (l *Leadership) deliver(batch []*Proposal, future raft.ApplyFuture) {
	err := failOnShutdown(future, l.closed).Error() // after a shutdown the outcome is unknown
	l.Member.waiting.Store(nil)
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
			err = ErrNotLeader // ignored for its term
		}
	} else {
		err = classify(err)
	}
	if err != nil {
		l.setOver()
		for _, p := range batch {
			p.Done(lease.Result{}, err)
		}
		return
	}
	l.applied.Notify()
	for i, p := range batch {
		if left := results[i].Left; left > 0 {
			l.recorder.RenewalMargin(float64(left) / float64(results[i].TTL))
		}
		p.Done(results[i], nil)
	}
}

// classify wraps ErrNotApplied around errors of raft which show that it did not take an entry. raft
// returns ErrRaftShutdown both before and after it takes an entry, so its outcome is unknown.
func classify(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotApplied, err)
	}
	return err
}

// wait waits for a future or for ctx. Its goroutine ends with the future.
func wait(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// BuiltAfter is a day before the creation of any group. With an earlier clock the tokens of a new
// group could be lower than those of a group before it.
var BuiltAfter = time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)

// CheckWallClock returns an error if the wall clock is before BuiltAfter.
func CheckWallClock(now time.Time) error {
	if now.Before(BuiltAfter) {
		return fmt.Errorf(
			"the clock says %s, which is before this program was built: set it right, or fencing tokens would not rise above those of an earlier group", now.UTC().Format(time.RFC3339))
	}
	return nil
}
