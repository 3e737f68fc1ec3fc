package replica

import (
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// fsm implements raft.FSM by applying committed log entries to the replicated state. raft calls it from a single
// goroutine; all other methods are safe for concurrent use.
type fsm struct {
	mu    sync.RWMutex
	state *lease.State

	applied    atomic.Uint64 // index of the last command applied
	deadline   atomic.Int64  // the next deadline, in cluster time; 0 if none is pending
	cleanup    atomic.Int64  // the next cleanup of retained data, in cluster time; 0 if there is none
	leaderTerm atomic.Uint64 // the term in which this node is serving as leader, or 0

	fatalErr        atomic.Pointer[error] // set once no more entries can be applied
	level           atomic.Uint32         // the cluster's feature level; 0 until it is known
	policy          snapshotPolicy
	setTrailingLogs func(keep uint64) // called before a snapshot
	snapshotDue     Notifier          // signaled when the log has grown enough to need a snapshot

	onConfig     func(index uint64, c raft.Configuration) // called for each committed configuration; may be nil
	awaitDurable func(index uint64) error                 // blocks until the entry is on this node's disk

	Watchers  *Watchers // watches on this replica's resources and claims
	feed      Feed
	observer  Observer
	boot      func() time.Duration // the boot clock
	recorder  Recorder
	fatal     func(error)
	testHooks TestHooks
}

// TestHooks lets tests observe a replica. Any of the functions may be nil.
type TestHooks struct {
	BeforeApply func(l *raft.Log) // may block, to simulate a slow state machine

	// These are called with the state locked.
	Applied  func(l *raft.Log, s *lease.State)
	Restored func(s *lease.State)
}

var (
	_ raft.FSM                = (*fsm)(nil)
	_ raft.ConfigurationStore = (*fsm)(nil)
)

// Observer is notified of state changes. now is a reading of the boot clock.
type Observer interface {
	OnApply(events []lease.Event, now time.Duration)
	OnRestore(s *lease.State, now time.Duration) // s does not change until Restored returns
}

// Feed records events. The state does not change while its methods run.
type Feed interface {
	Add(index uint64, events []lease.Event)
	Restart(index uint64) // the state was replaced by the state at index
}

func newFSM(c *Config) *fsm {
	m := &fsm{state: lease.New(), Watchers: NewWatchers(), feed: c.Feed, observer: c.Observer, boot: c.Clock.Boot,
		recorder: c.Recorder, fatal: c.Fatal, testHooks: c.TestHooks,
		awaitDurable: func(uint64) error { return nil }, snapshotDue: NewNotifier()}
	m.publish()
	return m
}

// Apply applies one entry and returns its []lease.Result, nil if the entry was ignored, or an
// error.
func (m *fsm) Apply(l *raft.Log) any {
	entry, err := lease.DecodeEntry(l.Data)
	if err != nil {
		m.fail(fmt.Errorf("log entry %d cannot be applied: %w", l.Index, err))
	}
	if err := m.awaitDurable(l.Index); err != nil {
		m.fatalErr.CompareAndSwap(nil, &err)
	}
	if fatalErr := m.fatalErr.Load(); fatalErr != nil {
		return *fatalErr // without that entry, this state would differ from the other replicas'
	}
	if m.policy.add(len(l.Data), countCommands(&entry)) {
		m.snapshotDue.Notify()
	}
	if m.testHooks.BeforeApply != nil {
		m.testHooks.BeforeApply(l)
	}
	m.mu.Lock()
	results, events := m.state.Apply(l.Index, l.Term, entry)
	m.feed.Add(l.Index, events)
	m.publish() // after feed.Add: a reader of the applied index finds its events
	if m.testHooks.Applied != nil {
		m.testHooks.Applied(l, m.state)
	}
	m.mu.Unlock()
	m.observer.OnApply(events, m.boot())
	m.Watchers.Notify(events)
	if m.leaderTerm.Load() == l.Term { // only the leader counts events, so that each counts once
		m.recordMetrics(events)
	}
	return results
}

// StoreConfiguration implements raft.ConfigurationStore. It stores nothing, because the log has the
// configuration.
func (m *fsm) StoreConfiguration(index uint64, c raft.Configuration) {
	if m.onConfig != nil {
		m.onConfig(index, c)
	}
}

// fail stops applying entries and reports a fatal error, which terminates the process.
func (m *fsm) fail(err error) {
	err = WithUpgradeHint(err)
	m.fatalErr.Store(&err)
	m.fatal(err)
}

// publish copies the values that other methods read without the lock. The caller holds the lock.
func (m *fsm) publish() {
	m.applied.Store(m.state.Index())
	next, _ := m.state.NextDeadline() // 0 if none is pending
	m.deadline.Store(int64(next))
	cleanup, _ := m.state.NextCleanup()
	m.cleanup.Store(int64(cleanup))
	m.level.Store(uint32(m.state.Level()))
}

func (m *fsm) recordMetrics(events []lease.Event) {
	for i := range events {
		e := &events[i]
		kind := strings.TrimSuffix(e.Space.String(), "s")
		switch e.Kind {
		case lease.EventGranted:
			m.recorder.Granted(kind, e.Name, e.Waited.Seconds())
		case lease.EventExpired:
			m.recorder.GrantEnded(kind, e.Name, e.Reason.String())
			m.recorder.ExpiryDelay(e.ExpiryDelay.Seconds())
		case lease.EventReleased, lease.EventDisconnected, lease.EventForceReleased:
			m.recorder.GrantEnded(kind, e.Name, e.Reason.String())
		}
	}
}

// Applied returns the index of the last command in the state.
func (m *fsm) Applied() uint64 { return m.applied.Load() }

// Level returns the cluster's feature level, or 0 if the state does not have one yet.
func (m *fsm) Level() lease.Level { return lease.Level(m.level.Load()) }

// Copy returns a copy-on-write copy of the state. It calls f while the state does not change.
func (m *fsm) Copy(f func()) lease.Snapshot {
	m.mu.Lock() // a copy marks shared tree nodes, which concurrent readers must not see half done
	defer m.mu.Unlock()
	f()
	return m.state.Snapshot()
}

// nextDeadline returns the next deadline of the state; false if none is pending.
func (m *fsm) nextDeadline() (lease.Time, bool) {
	d := m.deadline.Load()
	return lease.Time(d), d != 0
}

// Read calls f with the state, which does not change until f returns.
func (m *fsm) Read(f func(*lease.State)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.state)
}

// IsOutdated reports whether the state has changed since the watch's caller last saw it.
func (m *fsm) IsOutdated(w Watch) (outdated bool) {
	m.Read(func(s *lease.State) { outdated = w.IsOutdated(s) })
	return outdated
}

// Snapshot implements raft.FSM. It returns a copy-on-write copy, so Apply can continue immediately.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if fatalErr := m.fatalErr.Load(); fatalErr != nil {
		return nil, *fatalErr
	}
	snapshot := m.Copy(func() {})
	m.policy.reset(snapshot.Rows())
	m.setTrailingLogs(m.policy.trailingEntries())
	return fsmSnapshot{snapshot}, nil
}

// Restore replaces the state with the state of a snapshot. It builds the new state before it
// replaces the old one.
func (m *fsm) Restore(src io.ReadCloser) error {
	defer src.Close()
	state, err := restore(src)
	if err != nil { // raft would try an older snapshot, but the entries after it are compacted
		m.fail(fmt.Errorf("the snapshot cannot be used: %w", err))
		return *m.fatalErr.Load()
	}
	m.replace(state, m.testHooks.Restored)
	return nil
}

// replace swaps in a new state. hook may be nil.
func (m *fsm) replace(state *lease.State, hook func(*lease.State)) {
	m.mu.Lock()
	m.state = state
	m.publish()
	m.feed.Restart(state.Index())
	m.observer.OnRestore(state, m.boot())
	if hook != nil {
		hook(state)
	}
	m.mu.Unlock()
	m.Watchers.NotifyAll()
}

// gcMu guards the garbage collector setting, which is process-wide.
var gcMu sync.Mutex

// restore reads a snapshot with the garbage collector disabled, since it would find little to free and take a quarter
// of the time. The collector still runs if memory use reaches GOMEMLIMIT.
func restore(src io.Reader) (*lease.State, error) {
	gcMu.Lock()
	defer gcMu.Unlock()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	return lease.Restore(src)
}

// ReadUnlessClosed calls f with the state and returns true, unless done is closed. If done is [Instance.Down], f
// never sees a state that Stop has cleared.
func (m *fsm) ReadUnlessClosed(done <-chan struct{}, f func(*lease.State)) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	select {
	case <-done:
		return false
	default:
		f(m.state)
		return true
	}
}

// reset clears the state. The caller must have closed Instance.down.
func (m *fsm) reset() { m.replace(lease.New(), nil) }

// fsmSnapshot is a snapshot that raft persists while the state machine continues to apply entries.
type fsmSnapshot struct{ snapshot lease.Snapshot }

var _ raft.FSMSnapshot = fsmSnapshot{}

func (f fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := f.snapshot.WriteTo(sink); err != nil {
		if cancelErr := sink.Cancel(); cancelErr != nil {
			return fmt.Errorf("%w (also failed to cancel snapshot sink: %w)", err, cancelErr)
		}
		return err
	}
	return sink.Close()
}

func (f fsmSnapshot) Release() {}

// Recorder records metrics. Its methods are safe for concurrent use and do not block.
type Recorder interface {
	Commit(seconds float64)
	Batch(commands int)
	LeaderChange()
	Granted(kind, name string, waited float64) // kind is lock or election; waited is in seconds, 0 if it was free
	GrantEnded(kind, name, reason string)
	RenewalMargin(ratio float64)
	ExpiryDelay(seconds float64)
}
