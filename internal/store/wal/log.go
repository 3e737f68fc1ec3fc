package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// segmentBytes is the size of a new segment. It is part of the format: a shorter file is considered truncated.
const segmentBytes = 1 << 20

// maxRetainedBufferBytes is the size of the largest buffer that a log reuses between writes.
const maxRetainedBufferBytes = 256 << 10

// Log is an open write-ahead log. All methods are safe for concurrent use, and a write does not wait for a read or a
// removal. After a write or removal fails, the content of the disk is unknown and the caller must close the log.
type Log struct {
	dir         Dir
	owner       uint64
	segmentSize int64 // size of a new segment
	writeMu     sync.Mutex
	tail        *segment // the segment being written; guarded by writeMu
	nextSeq     uint64   // sequence number of the next batch; guarded by writeMu
	buf         []byte   // guarded by writeMu

	unsynced bool  // the last batch has not been synced; guarded by writeMu
	syncErr  error // error from the last sync; guarded by writeMu

	mu        sync.RWMutex // guards the fields below
	bootCount uint64
	first     uint64 // index of entries[0] or of the next entry; 0 if any index may follow
	entries   []entryPos

	removeMu      sync.Mutex
	oldestSegment uint64 // number of the first segment; guarded by removeMu

	readMu      sync.Mutex
	readSegment *segment // the most recently read segment; guarded by readMu
}

var _ raft.LogStore = (*Log)(nil)

// segment is an open file of the log.
type segment struct {
	number          uint64
	file            File
	lastBatchOffset int64 // offset of the last batch
	endOffset       int64 // offset of the next batch
}

func (s *segment) name() string { return segmentName(s.number) }

// entryPos is the position of an entry on disk.
type entryPos struct {
	segment uint64
	offset  uint32
	size    uint32
	term    uint64
}

// CorruptError means that the log differs from what was written.
type CorruptError struct {
	File  string // name within the directory
	Index uint64 // index of the corrupt entry; 0 if no known entry is affected
	Err   error
}

func (e *CorruptError) Error() string {
	if e.Index != 0 {
		return fmt.Sprintf("%s, entry %d: %v", e.File, e.Index, e.Err)
	}
	return fmt.Sprintf("%s: %v", e.File, e.Err)
}

// Unwrap returns the cause, which may be ErrFormat.
func (e *CorruptError) Unwrap() error { return e.Err }

func (l *Log) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.entries) == 0 {
		return 0, nil
	}
	return l.first, nil
}

func (l *Log) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	last, _ := l.lastEntry()
	return last, nil
}

// lastEntry returns the index and term of the last entry. l.mu must be held.
func (l *Log) lastEntry() (index, term uint64) {
	if len(l.entries) == 0 {
		return 0, 0
	}
	return l.first + uint64(len(l.entries)) - 1, l.entries[len(l.entries)-1].term
}

// StartIndex returns the index of the first entry, or of the next entry if the log is empty. It returns 0 if any
// index may follow.
func (l *Log) StartIndex() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.first
}

// SizeAfter returns an upper bound on the disk space taken by the entries after index.
func (l *Log) SizeAfter(index uint64) (bytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i := max(index+1, l.first); i < l.first+uint64(len(l.entries)); i++ {
		h := batchHeader{Length: l.entries[i-l.first].size}
		bytes += h.size() // as if each had a batch of its own
	}
	return bytes
}

// GetLog reads and verifies an entry. It returns raft.ErrLogNotFound for an index outside the log, and a
// *CorruptError for an entry that has changed on disk.
func (l *Log) GetLog(index uint64, out *raft.Log) error {
	p, ok := l.find(index)
	if !ok {
		return raft.ErrLogNotFound
	}
	b := make([]byte, p.size)
	if err := l.readAt(p, b); err != nil {
		if _, ok := l.find(index); !ok && errors.Is(err, fs.ErrNotExist) { // removed concurrently
			return raft.ErrLogNotFound
		}
		return err
	}
	var e raft.Log
	err := parseEntry(b, &e)
	if err == nil && e.Index != index {
		err = fmt.Errorf("has the index %d", e.Index)
	}
	if err != nil {
		return &CorruptError{File: segmentName(p.segment), Index: index, Err: err}
	}
	*out = e
	return nil
}

func (l *Log) find(index uint64) (entryPos, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if last, _ := l.lastEntry(); last == 0 || index < l.first || index > last {
		return entryPos{}, false
	}
	return l.entries[index-l.first], true
}

func (l *Log) readAt(p entryPos, b []byte) error {
	l.readMu.Lock()
	defer l.readMu.Unlock()
	if l.readSegment == nil || l.readSegment.number != p.segment {
		s, err := l.openSegment(p.segment)
		if err != nil {
			return err
		}
		if l.readSegment != nil {
			err = l.readSegment.file.Close()
		}
		if l.readSegment = s; err != nil {
			return err
		}
	}
	_, err := l.readSegment.file.ReadAt(b, int64(p.offset))
	return err
}

func (l *Log) openSegment(number uint64) (*segment, error) {
	f, err := l.dir.Open(segmentName(number))
	if err != nil {
		return nil, err
	}
	return &segment{number: number, file: f}, nil
}

func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries in one batch. After a crash, the log has either all of them or none. They are durable
// when StoreLogs returns nil. The first entry must directly follow the last one in the log, but an empty log can
// start at any index.
func (l *Log) StoreLogs(entries []*raft.Log) error { return l.store(entries, false) }

// Append is like StoreLogs, but the entries are durable only after the next call to Sync or to any other method that
// writes. Until then, a machine crash can lose all of them.
func (l *Log) Append(entries []*raft.Log) error { return l.store(entries, true) }

// Sync returns after all entries are durable. After a failed sync, it returns the same error again.
func (l *Log) Sync() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.sync()
}

func (l *Log) store(entries []*raft.Log, deferSync bool) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if len(entries) == 0 {
		return nil
	}
	if err := l.checkContiguous(entries); err != nil {
		return err
	}
	return l.write(batchHeader{}, entries, deferSync)
}

// checkContiguous returns an error if the entries do not continue the log.
func (l *Log) checkContiguous(entries []*raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	last, term := l.lastEntry()
	for _, e := range entries {
		if last != 0 && e.Index != last+1 {
			return fmt.Errorf("entry %d does not follow entry %d", e.Index, last)
		}
		if e.Term < term {
			return fmt.Errorf("entry %d has term %d after term %d", e.Index, e.Term, term)
		}
		last, term = e.Index, e.Term
	}
	return nil
}

// DeleteRange removes the entries min through max from the start or the end of the log. Removing a suffix or all
// entries is durable when DeleteRange returns nil. Removing a prefix deletes only whole segments, so entries that
// share a segment with later ones reappear when the log is reopened.
func (l *Log) DeleteRange(min, max uint64) error {
	if err := l.delete(min, max); err != nil {
		return err
	}
	return l.removeUnused()
}

func (l *Log) delete(min, max uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	switch {
	case last == 0 || max < min || max < first || min > last:
		return nil
	case max >= last && min > first:
		return l.write(batchHeader{TruncateFrom: min}, nil, false)
	case max >= last: // earlier prefix removals are not on disk and must stay in effect
		return l.write(batchHeader{TruncateFrom: 1}, nil, false)
	case min > first:
		return fmt.Errorf("entries %d to %d are in the middle of the log, which has %d to %d", min, max, first, last)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = slices.Delete(l.entries, 0, int(max-first+1))
	l.first = max + 1
	return nil
}

// removeUnused removes the segments before the first entry. All their entries are in the caller's
// snapshot, so it does not matter if a crash brings some segments back.
func (l *Log) removeUnused() error {
	l.removeMu.Lock()
	defer l.removeMu.Unlock()
	l.writeMu.Lock()
	keep := l.tail.number
	l.writeMu.Unlock()
	l.mu.RLock()
	if len(l.entries) > 0 {
		keep = l.entries[0].segment
	}
	l.mu.RUnlock()
	for ; l.oldestSegment < keep; l.oldestSegment++ {
		if err := l.dir.Remove(segmentName(l.oldestSegment)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// BootCount returns the value last written by SetBootCount, or 0 for a new log.
func (l *Log) BootCount() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.bootCount
}

// SetBootCount writes a counter that the caller also stores elsewhere and increments each time it opens the log. If
// the two differ at the next open, one of them is an older copy.
func (l *Log) SetBootCount(boot uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.write(batchHeader{BootCount: boot}, nil, false)
}

// Close closes the files. Concurrent and later calls to other methods return errors.
func (l *Log) Close() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.readMu.Lock()
	defer l.readMu.Unlock()
	var errs []error
	for _, s := range []*segment{l.tail, l.readSegment} {
		if s != nil {
			errs = append(errs, s.file.Close())
		}
	}
	return errors.Join(errs...)
}
