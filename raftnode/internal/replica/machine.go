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

// machine applies committed log entries to the replicated state. Raft calls it from one goroutine;
// all other methods are safe for concurrent use.
type machine struct {
	mu    sync.RWMutex
	state *lease.State

	applied  atomic.Uint64 // index of the last command applied
	deadline atomic.Int64  // the next deadline, in cluster time; 0 if none is pending
	cleanup  atomic.Int64  // the next cleanup of retained data, in cluster time; 0 if there is none
	leading  atomic.Uint64 // the term in which this node serves as Raft leader; 0: none

	broken atomic.Pointer[error] // why the machine can apply no more entries
	level  atomic.Uint32         // the group's feature level; 0 before it is known
	retain retention
	trim   func(keep uint64) // called before a snapshot
	full   Notifier          // has a value when the log is so large that a snapshot is due

	configured   func(index uint64, c raft.Configuration) // called for each committed configuration; may be nil
	awaitDurable func(index uint64) error                 // returns when this node has the entry on disk

	Watchers *Watchers // on names and leases of this replica
	feed     Feed
	observer Observer
	boot     func() time.Duration // the boot clock
	recorder Recorder
	fatal    func(error)
	spy      Spy
}

// Spy lets tests see what a replica does. All functions may be nil.
type Spy struct {
	BeforeApply func(l *raft.Log) // may block, to simulate a slow state machine

	// These are called with the state locked.
	Applied  func(l *raft.Log, s *lease.State)
	Restored func(s *lease.State)
}

var (
	_ raft.FSM                = (*machine)(nil)
	_ raft.ConfigurationStore = (*machine)(nil)
)

// Observer follows the state. now is the time of the boot clock.
type Observer interface {
	Applied(events []lease.Event, now time.Duration)
	Restored(s *lease.State, now time.Duration) // s does not change until Restored returns
}

// Feed remembers events. Its methods are called while the state does not change.
type Feed interface {
	Add(index uint64, events []lease.Event)
	Restart(index uint64) // the state was replaced by the state at index
}

func newMachine(c *Config) *machine {
	m := &machine{state: lease.New(), Watchers: NewWatchers(), feed: c.Feed, observer: c.Observer, boot: c.Clock.Boot,
		recorder: c.Recorder, fatal: c.Fatal, spy: c.Spy,
		awaitDurable: func(uint64) error { return nil }, full: NewNotifier()}
	m.publish()
	return m
}

// Apply applies one entry and returns its []lease.Result, nil if the entry was ignored, or an
// error.
func (m *machine) Apply(l *raft.Log) any {
	entry, err := lease.DecodeEntry(l.Data)
	if err != nil {
		m.giveUp(fmt.Errorf("log entry %d cannot be applied: %w", l.Index, err))
	}
	if err := m.awaitDurable(l.Index); err != nil {
		m.broken.CompareAndSwap(nil, &err)
	}
	if broken := m.broken.Load(); broken != nil {
		return *broken // without that entry, this state would differ from the other replicas'
	}
	if m.retain.add(len(l.Data), countCommands(&entry)) {
		m.full.Notify()
	}
	if m.spy.BeforeApply != nil {
		m.spy.BeforeApply(l)
	}
	m.mu.Lock()
	results, events := m.state.Apply(l.Index, l.Term, entry)
	m.feed.Add(l.Index, events)
	m.publish() // after feed.Add: a reader of the applied index finds its events
	if m.spy.Applied != nil {
		m.spy.Applied(l, m.state)
	}
	m.mu.Unlock()
	m.observer.Applied(events, m.boot())
	m.Watchers.Notify(events)
	if m.leading.Load() == l.Term { // only the leader counts events, so that each counts once
		m.record(events)
	}
	return results
}

// StoreConfiguration implements raft.ConfigurationStore. It stores nothing, because the log has the
// configuration.
func (m *machine) StoreConfiguration(index uint64, c raft.Configuration) {
	if m.configured != nil {
		m.configured(index, c)
	}
}

// giveUp stops applying entries, and the process.
func (m *machine) giveUp(err error) {
	err = AddRemedy(err)
	m.broken.Store(&err)
	m.fatal(err)
}

// publish copies the values that other methods read without the lock. The caller holds the lock.
func (m *machine) publish() {
	m.applied.Store(m.state.Index())
	next, _ := m.state.NextDeadline() // 0 if none is pending
	m.deadline.Store(int64(next))
	cleanup, _ := m.state.NextCleanup()
	m.cleanup.Store(int64(cleanup))
	m.level.Store(uint32(m.state.Level()))
}

func (m *machine) record(events []lease.Event) {
	for i := range events {
		e := &events[i]
		kind := strings.TrimSuffix(e.Space.String(), "s")
		switch e.Kind {
		case lease.EventGranted:
			m.recorder.Granted(kind, e.Name, e.Waited.Seconds())
		case lease.EventExpired:
			m.recorder.GrantEnded(kind, e.Name, e.Reason.String())
			m.recorder.ExpiryLateness(e.Late.Seconds())
		case lease.EventReleased, lease.EventDisconnected, lease.EventForced:
			m.recorder.GrantEnded(kind, e.Name, e.Reason.String())
		}
	}
}

// Applied returns the index of the last command in the state.
func (m *machine) Applied() uint64 { return m.applied.Load() }

// Level returns the group's feature level; 0 if the state does not have it yet.
func (m *machine) Level() lease.Level { return lease.Level(m.level.Load()) }

// Copy returns a copy-on-write copy of the state. It calls f while the state does not change.
func (m *machine) Copy(f func()) lease.Snapshot {
	m.mu.Lock() // a copy marks shared tree nodes, which concurrent readers must not see half done
	defer m.mu.Unlock()
	f()
	return m.state.Snapshot()
}

// nextDeadline returns the next deadline of the state; false if none is pending.
func (m *machine) nextDeadline() (lease.Time, bool) {
	d := m.deadline.Load()
	return lease.Time(d), d != 0
}

// Read calls f with the state, which does not change until f returns.
func (m *machine) Read(f func(*lease.State)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.state)
}

// Outdated reports whether the state is newer than what the caller of a watch knows.
func (m *machine) Outdated(w Watch) (yes bool) {
	m.Read(func(s *lease.State) { yes = w.Outdated(s) })
	return yes
}

// Snapshot returns a copy-on-write copy, so that Apply can continue at once.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if broken := m.broken.Load(); broken != nil {
		return nil, *broken
	}
	snapshot := m.Copy(func() {})
	m.retain.reset(snapshot.Rows())
	m.trim(m.retain.keep())
	return frozen{snapshot}, nil
}

// Restore replaces the state with the state of a snapshot. It builds the new state before it
// replaces the old one.
func (m *machine) Restore(src io.ReadCloser) error {
	defer src.Close()
	state, err := restore(src)
	if err != nil { // raft would try an older snapshot, but the log lacks the entries after that one
		m.giveUp(fmt.Errorf("the snapshot cannot be used: %w", err))
		return *m.broken.Load()
	}
	m.replace(state, m.spy.Restored)
	return nil
}

// replace replaces the state. spy may be nil.
func (m *machine) replace(state *lease.State, spy func(*lease.State)) {
	m.mu.Lock()
	m.state = state
	m.publish()
	m.feed.Restart(state.Index())
	m.observer.Restored(state, m.boot())
	if spy != nil {
		spy(state)
	}
	m.mu.Unlock()
	m.Watchers.NotifyAll()
}

// collector guards the setting of the garbage collector, which is one for the whole process.
var collector sync.Mutex

// restore reads a snapshot without the garbage collector, which would find little to free and use a
// quarter of the time. The collector still runs if the memory reaches GOMEMLIMIT.
func restore(src io.Reader) (*lease.State, error) {
	collector.Lock()
	defer collector.Unlock()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	return lease.Restore(src)
}

// ReadUntil calls f with the state and returns true, or returns false if over is closed. With
// [Member.Down] as over, f never sees a state that Stop has emptied.
func (m *machine) ReadUntil(over <-chan struct{}, f func(*lease.State)) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	select {
	case <-over:
		return false
	default:
		f(m.state)
		return true
	}
}

// reset empties the state. The caller has closed Member.down before.
func (m *machine) reset() { m.replace(lease.New(), nil) }

// frozen is a snapshot that raft writes out while the machine applies entries.
type frozen struct{ snapshot lease.Snapshot }

var _ raft.FSMSnapshot = frozen{}

func (f frozen) Persist(sink raft.SnapshotSink) error {
	if _, err := f.snapshot.WriteTo(sink); err != nil {
		if cancel := sink.Cancel(); cancel != nil {
			return fmt.Errorf("%w (and the sink could not be cancelled: %w)", err, cancel)
		}
		return err
	}
	return sink.Close()
}

func (f frozen) Release() {}

// Recorder records metrics. Its methods are safe for concurrent use and do not block.
type Recorder interface {
	Commit(seconds float64)
	Batch(commands int)
	LeaderChange()
	Granted(kind, name string, waited float64) // kind is lock or election; waited is in seconds, 0 if it was free
	GrantEnded(kind, name, reason string)
	RenewalMargin(ratio float64)
	ExpiryLateness(seconds float64)
}
