package store

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const logDirName = "log"

// Log wraps the Raft log with this package's safeguards. It stops the node after an error and reports whether Raft is
// waiting for the disk. All methods are safe for concurrent use.
type Log struct {
	inner   entryLog
	path    string // path of the log directory
	fail    *failStop
	onFsync func(seconds float64, entries int) // may be nil
	storeMu sync.Mutex                         // serializes StoreLogs so that write IDs do not overlap

	beforeSync func(deferSync bool) // see Options.BeforeSync
	saveTerm   func() error         // stores Raft's term; may be nil

	mu              sync.Mutex // guards the fields below; never held during a disk operation
	writeID         uint64
	busySince       time.Time
	busy            bool
	pending         *pendingSync                   // nil if all entries are durable
	onBusy          func()                         // may be nil
	shouldDeferSync func(entries []*raft.Log) bool // may be nil
	compactionFloor func() (first uint64)          // may be nil
}

// pendingSync is a sync that StoreLogs has left to the background.
type pendingSync struct {
	since time.Time     // when the write started
	first uint64        // index of the first entry
	done  chan struct{} // closed when the sync succeeds or fails
}

// entryLog stores entries. See [wal.Log] for the contract of each method.
type entryLog interface {
	raft.LogStore
	Append(entries []*raft.Log) error
	Sync() error
	SizeAfter(index uint64) (bytes int64)
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// The disk operations of a Log.
var (
	opReadLog  = diskOp{description: "a read of the log", read: true}
	opWriteLog = diskOp{description: "a write to the log"}
	opSyncLog  = diskOp{description: "a sync of the log"}
	opTrimLog  = diskOp{description: "a removal of log entries"}
)

// IsMonotonic returns true so that raft empties the log when it installs a snapshot. Otherwise raft would keep the
// old entries below a gap. Some of them may never have been committed, yet a later leader would send them to new
// members, which would apply them.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex returns the lowest index in the log, 0 if the log is empty.
func (l *Log) FirstIndex() (uint64, error) {
	if err := l.fail.check(); err != nil {
		return 0, err
	}
	return l.inner.FirstIndex()
}

// LastIndex returns the highest index in the log, 0 if the log is empty.
func (l *Log) LastIndex() (uint64, error) {
	if err := l.fail.check(); err != nil {
		return 0, err
	}
	return l.inner.LastIndex()
}

// GetLog reads and verifies an entry. If there is none, it returns raft.ErrLogNotFound. Any other
// error has been reported to Fatal.
func (l *Log) GetLog(index uint64, out *raft.Log) error {
	missing := false
	err := l.fail.do(l.path, opReadLog, func() error {
		err := l.inner.GetLog(index, out)
		if missing = errors.Is(err, raft.ErrLogNotFound); missing {
			return nil
		}
		return err
	})
	if missing {
		return raft.ErrLogNotFound
	}
	return err
}

// StoreLog stores one entry; see StoreLogs.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries to the log. After a crash, the log has either all of them or none. They are durable when
// StoreLogs returns nil, unless the sync is deferred (see SetDeferredSync). Any error has been reported to Fatal.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	l.storeMu.Lock()
	defer l.storeMu.Unlock()
	deferSync := l.setBusy(time.Now(), entries)
	defer l.setIdle()
	if err := l.AwaitDurable(math.MaxUint64); err != nil {
		return err
	}
	if l.saveTerm != nil { // the log must not contain a term that is not durable
		if err := l.saveTerm(); err != nil {
			return err
		}
	}
	start := time.Now()
	write := l.inner.StoreLogs
	if deferSync {
		write = l.inner.Append
	} else if l.beforeSync != nil {
		l.beforeSync(false)
	}
	err := l.fail.do(l.path, opWriteLog, func() error { return write(entries) })
	switch {
	case err != nil:
		return err
	case deferSync:
		p := &pendingSync{start, entries[0].Index, make(chan struct{})}
		l.setPending(p)
		go l.sync(p, len(entries))
	default:
		l.observeSync(start, len(entries))
	}
	return nil
}

// sync makes pending entries durable.
func (l *Log) sync(p *pendingSync, entries int) {
	defer close(p.done)
	if l.beforeSync != nil {
		l.beforeSync(true)
	}
	if l.fail.do(l.path, opSyncLog, l.inner.Sync) == nil { // otherwise p stays pending
		l.setPending(nil)
		l.observeSync(p.since, entries)
	}
}

func (l *Log) observeSync(start time.Time, entries int) {
	if l.onFsync != nil {
		l.onFsync(time.Since(start).Seconds(), entries)
	}
}

func (l *Log) setPending(p *pendingSync) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = p
}

// SetDeferredSync registers f, replacing any previous function. If f returns true for a batch of entries, StoreLogs
// returns before they are durable, and the next StoreLogs waits until they are. No other node may rely on an entry in
// this log until AwaitDurable has returned nil for it.
func (l *Log) SetDeferredSync(f func(entries []*raft.Log) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shouldDeferSync = f
}

// Durable returns an index up to which all entries are durable, or math.MaxUint64 if the whole log is.
func (l *Log) Durable() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending != nil {
		return l.pending.first - 1
	}
	return math.MaxUint64
}

// AwaitDurable waits until the entry at index is durable. If the disk fails, it returns an error
// that has been reported to Fatal.
func (l *Log) AwaitDurable(index uint64) error {
	l.mu.Lock()
	p := l.pending
	l.mu.Unlock()
	if p == nil || index < p.first {
		return nil
	}
	<-p.done
	return l.fail.check()
}

// SetCompactionFloor registers f, replacing any previous function. When raft compacts the log, the entries at and
// after the index returned by f are retained, provided that they take at most maxRetainedLogBytes. A later compaction
// removes them.
func (l *Log) SetCompactionFloor(f func() (first uint64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.compactionFloor = f
}

// DeleteRange removes the entries min through max from the start or the end of the log, subject to the compaction
// floor. When removing from the start it keeps entry max, which may be the last entry of the latest snapshot: raft
// refers to that entry when it replicates to a peer that has received the snapshot. Any error has been reported to
// Fatal.
func (l *Log) DeleteRange(min, max uint64) error {
	return l.fail.do(l.path, opTrimLog, func() error {
		last, err := l.inner.LastIndex()
		if err != nil {
			return err
		}
		if max < last { // a compaction; otherwise the entries are invalid and must go
			max = l.clampCompaction(max - 1)
		}
		if max < min {
			return nil
		}
		return l.inner.DeleteRange(min, max)
	})
}

// clampCompaction returns the highest index, at most max, up to which the log may be compacted.
func (l *Log) clampCompaction(max uint64) uint64 {
	l.mu.Lock()
	floor := l.compactionFloor
	l.mu.Unlock()
	if floor == nil {
		return max
	}
	if first := floor(); first > 0 && first <= max && l.inner.SizeAfter(first-1) <= maxRetainedLogBytes {
		return first - 1
	}
	return max
}

// Busy reports whether a StoreLogs call is running, when it started, and its write ID. A call that is waiting for an
// earlier sync counts as running. Write IDs are unique and increasing, so if two calls to Busy report busy with the
// same ID, the caller of StoreLogs did nothing else in between. If busy is false, since is the start of the last
// StoreLogs. Busy does not wait for the disk.
func (l *Log) Busy() (writeID uint64, since time.Time, busy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writeID, l.busySince, l.busy
}

// Writing reports whether entries are being written or synced, and since when.
func (l *Log) Writing() (since time.Time, writing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending != nil {
		return l.pending.since, true
	}
	return l.busySince, l.busy
}

// OnBusy registers f, replacing any previous function; nil removes it. Each StoreLogs calls f on its own goroutine as
// soon as Busy reports the call. f must not block.
func (l *Log) OnBusy(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.onBusy = f
}

// setBusy records the start of a StoreLogs. It reports whether the sync is left to the background.
func (l *Log) setBusy(now time.Time, entries []*raft.Log) (deferSync bool) {
	l.mu.Lock()
	l.writeID++
	l.busySince, l.busy = now, true
	deferSync = l.shouldDeferSync != nil && len(entries) > 0 && l.shouldDeferSync(entries)
	f := l.onBusy
	l.mu.Unlock()
	if f != nil {
		f()
	}
	return deferSync
}

func (l *Log) setIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy = false
}
