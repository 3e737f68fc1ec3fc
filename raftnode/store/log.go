package store

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const logDirName = "log"

// maxRetainedLogBytes is the maximum size of the entries that compaction keeps for members that are still catching up;
// see [Log.SetCompactionFloor]. A member that lags further behind must install another snapshot.
const maxRetainedLogBytes = 256 << 20

// Log is the raft.LogStore of a data directory. It wraps the write-ahead log, stops the node after a disk error,
// and tracks whether raft is waiting for the disk. All methods are safe for concurrent use.
type Log struct {
	inner    entryLog
	path     string // path of the log directory
	failStop *failStop
	onFsync  func(seconds float64, entries int) // may be nil
	storeMu  sync.Mutex                         // serializes StoreLogs so that write IDs do not overlap

	beforeSync func(deferSync bool) // see Options.BeforeSync
	saveTerm   func() error         // stores Raft's term; may be nil

	mu               sync.Mutex                     // guards the fields below; never held during a disk operation
	writeID          uint64                         // incremented by each StoreLogs; see StoreLogsInProgress
	storeLogsStart   time.Time                      // when the latest StoreLogs started
	inStoreLogs      bool                           // a StoreLogs call is running
	pendingSync      *pendingSync                   // nil if all entries are durable
	onStoreLogsStart func()                         // may be nil
	shouldDeferSync  func(entries []*raft.Log) bool // may be nil
	compactionFloor  func() (first uint64)          // may be nil
}

// pendingSync is a deferred sync: one that is still running in the background after StoreLogs has returned.
type pendingSync struct {
	writeStart time.Time     // when the write started
	firstIndex uint64        // index of the first entry that is not durable yet
	done       chan struct{} // closed when the sync succeeds or fails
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
	opReadLog  = diskOp{description: "a read of the log", isRead: true}
	opWriteLog = diskOp{description: "a write to the log"}
	opSyncLog  = diskOp{description: "a sync of the log"}
	opTrimLog  = diskOp{description: "a removal of log entries"}
)

// IsMonotonic returns true, which makes raft empty the log when it installs a snapshot. Otherwise raft would keep
// the entries that precede the snapshot, some of which may never have been committed. If this node later became the
// leader, it would send those entries to new members, which would apply them. This is the "Stale log" workaround.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex returns the lowest index in the log, 0 if the log is empty.
func (l *Log) FirstIndex() (uint64, error) {
	if err := l.failStop.stopError(); err != nil {
		return 0, err
	}
	return l.inner.FirstIndex()
}

// LastIndex returns the highest index in the log, 0 if the log is empty.
func (l *Log) LastIndex() (uint64, error) {
	if err := l.failStop.stopError(); err != nil {
		return 0, err
	}
	return l.inner.LastIndex()
}

// GetLog reads and verifies an entry. If there is none, it returns raft.ErrLogNotFound. It reports any other error to
// [Options.Fatal] before returning it. Intact entries stay readable after a disk failure, because raft panics if it cannot
// read an entry that it is about to apply.
func (l *Log) GetLog(index uint64, out *raft.Log) error {
	missing := false
	err := l.failStop.runUnlessClosed(l.path, opReadLog, func() error {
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
	deferSync := l.beginStoreLogs(time.Now(), entries)
	defer l.endStoreLogs()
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
	err := l.failStop.runDiskOp(l.path, opWriteLog, func() error { return write(entries) })
	switch {
	case err != nil:
		return err
	case deferSync:
		p := &pendingSync{start, entries[0].Index, make(chan struct{})}
		l.setPendingSync(p)
		go l.runDeferredSync(p, len(entries))
	default:
		l.observeSync(start, len(entries))
	}
	return nil
}

// runDeferredSync runs the deferred sync p, which covers the given number of entries, and then wakes up its waiters.
func (l *Log) runDeferredSync(p *pendingSync, entries int) {
	defer close(p.done)
	if l.beforeSync != nil {
		l.beforeSync(true)
	}
	if l.failStop.runDiskOp(l.path, opSyncLog, l.inner.Sync) == nil { // after a failure, the entries never count as durable
		l.setPendingSync(nil)
		l.observeSync(p.writeStart, entries)
	}
}

func (l *Log) observeSync(start time.Time, entries int) {
	if l.onFsync != nil {
		l.onFsync(time.Since(start).Seconds(), entries)
	}
}

func (l *Log) setPendingSync(p *pendingSync) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pendingSync = p
}

// SetDeferredSync registers f to decide which batches of entries are synced in the background. It replaces any
// previous function. If f returns true for a batch, StoreLogs returns before the batch is durable, and the next
// StoreLogs waits for that sync. The caller must ensure that no other node relies on this log's copy of an entry
// until AwaitDurable has returned nil for that entry.
func (l *Log) SetDeferredSync(f func(entries []*raft.Log) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shouldDeferSync = f
}

// DurableIndex returns an index up to which all entries are durable. It returns math.MaxUint64 if the whole log is
// durable.
func (l *Log) DurableIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pendingSync != nil {
		return l.pendingSync.firstIndex - 1
	}
	return math.MaxUint64
}

// AwaitDurable waits until the entry at index is durable. If the disk fails, it returns an error
// that has been reported to Fatal.
func (l *Log) AwaitDurable(index uint64) error {
	l.mu.Lock()
	p := l.pendingSync
	l.mu.Unlock()
	if p == nil || index < p.firstIndex {
		return nil
	}
	<-p.done
	return l.failStop.stopError()
}

// SetCompactionFloor registers f, which returns the lowest log index that a lagging member still needs. It replaces
// any previous function. When raft compacts the log, the entries from that index on are kept for a later
// compaction, unless they take more than maxRetainedLogBytes. This is the "Compaction floor" workaround.
func (l *Log) SetCompactionFloor(f func() (first uint64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.compactionFloor = f
}

// DeleteRange removes the entries min through max, which must be at the start or the end of the log. Any error has
// been reported to Fatal.
//
// When raft compacts the start of the log, DeleteRange may remove less than requested. It keeps the entries that
// lagging members need; see SetCompactionFloor. It also keeps entry max, which may be the last entry of the latest
// snapshot. Raft needs that entry to continue replicating to a peer that has installed the snapshot.
func (l *Log) DeleteRange(min, max uint64) error {
	return l.failStop.runDiskOp(l.path, opTrimLog, func() error {
		last, err := l.inner.LastIndex()
		if err != nil {
			return err
		}
		if max < last { // only a compaction may be limited, not the removal of conflicting entries
			max = l.clampCompaction(max - 1)
		}
		if max < min {
			return nil
		}
		return l.inner.DeleteRange(min, max)
	})
}

// clampCompaction returns the last index that a compaction may delete. This is max, or a lower index if a lagging
// member still needs some of the entries; see SetCompactionFloor.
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

// StoreLogsInProgress reports whether a StoreLogs call is running, which includes waiting for an earlier deferred sync.
// It also returns the ID and the start time of that call, or of the last call if none is running. It does not wait
// for the disk.
//
// Each StoreLogs call has a higher ID than the previous one. If two calls to StoreLogsInProgress return true with the
// same ID, raft's main thread was blocked in StoreLogs all the time in between, so its term and state cannot have
// changed. The "Heartbeat race" workaround relies on this.
func (l *Log) StoreLogsInProgress() (writeID uint64, since time.Time, busy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writeID, l.storeLogsStart, l.inStoreLogs
}

// WriteInProgress reports whether entries are being written or synced, and since when.
func (l *Log) WriteInProgress() (since time.Time, writing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pendingSync != nil {
		return l.pendingSync.writeStart, true
	}
	return l.storeLogsStart, l.inStoreLogs
}

// OnStoreLogsStart registers a callback that runs at the start of each StoreLogs call, just after StoreLogsInProgress
// begins to report true. It replaces any previous callback, and a nil f removes the callback. f runs on the goroutine
// that called StoreLogs and must not block.
func (l *Log) OnStoreLogsStart(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.onStoreLogsStart = f
}

// beginStoreLogs records the start of a StoreLogs call and runs the OnStoreLogsStart callback. It reports whether the
// entries should be synced in the background.
func (l *Log) beginStoreLogs(now time.Time, entries []*raft.Log) (deferSync bool) {
	l.mu.Lock()
	l.writeID++
	l.storeLogsStart = now
	l.inStoreLogs = true
	deferSync = l.shouldDeferSync != nil && len(entries) > 0 && l.shouldDeferSync(entries)
	f := l.onStoreLogsStart
	l.mu.Unlock()
	if f != nil {
		f()
	}
	return deferSync
}

func (l *Log) endStoreLogs() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inStoreLogs = false
}
