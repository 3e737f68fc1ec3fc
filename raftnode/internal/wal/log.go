package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// segmentBytes is the size of a new segment file. It is part of the format, because Open considers a shorter file
// to be truncated.
const segmentBytes = 1 << 20

// pageBytes is the size of the writes that fill a new segment with zeros.
const pageBytes = 4 << 10

// maxRetainedBufferBytes is the size of the largest buffer that a log reuses between writes.
const maxRetainedBufferBytes = 256 << 10

// Log is an open write-ahead log. All methods are safe for concurrent use, and a write does not wait for a read or a
// removal. After a write or removal fails, the content of the disk is unknown and the caller must close the log.
type Log struct {
	dir         Dir
	ownerID     uint64
	segmentSize int64 // size of a new segment
	writeMu     sync.Mutex
	tail        *segment // the segment being written; guarded by writeMu
	nextSeq     uint64   // sequence number of the next batch; guarded by writeMu
	writeBuf    []byte   // guarded by writeMu

	needsSync bool  // the last batch has not been synced; guarded by writeMu
	syncErr   error // error from the last sync; guarded by writeMu

	mu             sync.RWMutex // guards the fields below
	revision       uint64
	startIndex     uint64     // see StartIndex
	entryPositions []entryPos // the position of each entry, in log order

	removeMu      sync.Mutex
	oldestSegment uint64 // number of the first segment; guarded by removeMu

	readMu            sync.Mutex
	cachedReadSegment *segment // the most recently read segment; guarded by readMu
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

// Unwrap returns the cause, which may be ErrUnsupportedFormat.
func (e *CorruptError) Unwrap() error { return e.Err }

func (l *Log) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.entryPositions) == 0 {
		return 0, nil
	}
	return l.startIndex, nil
}

func (l *Log) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	last, _ := l.lastEntry()
	return last, nil
}

// lastEntry returns the index and term of the last entry. l.mu must be held.
func (l *Log) lastEntry() (index, term uint64) {
	if len(l.entryPositions) == 0 {
		return 0, 0
	}
	return l.startIndex + uint64(len(l.entryPositions)) - 1, l.entryPositions[len(l.entryPositions)-1].term
}

// StartIndex returns the index of the first entry. If the log is empty, it returns the index that the next entry is
// expected to have, or 0 if that is unknown.
func (l *Log) StartIndex() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.startIndex
}

// SizeAfter returns an upper bound on the disk space taken by the entries after index.
func (l *Log) SizeAfter(index uint64) (bytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i := max(index+1, l.startIndex); i < l.startIndex+uint64(len(l.entryPositions)); i++ {
		h := batchHeader{EntryBytes: l.entryPositions[i-l.startIndex].size}
		bytes += h.sizeOnDisk() // assume the worst case of one batch per entry
	}
	return bytes
}

// GetLog reads and verifies an entry. It returns raft.ErrLogNotFound for an index outside the log, and a
// *CorruptError for an entry that has changed on disk.
func (l *Log) GetLog(index uint64, out *raft.Log) error {
	p, ok := l.findEntry(index)
	if !ok {
		return raft.ErrLogNotFound
	}
	b := make([]byte, p.size)
	if err := l.readEntryBytes(p, b); err != nil {
		if _, ok := l.findEntry(index); !ok && errors.Is(err, fs.ErrNotExist) { // removed concurrently
			return raft.ErrLogNotFound
		}
		return err
	}
	var e raft.Log
	err := parseEntry(b, &e)
	if err == nil && e.Index != index {
		err = fmt.Errorf("entry %d is stored where this entry should be", e.Index)
	}
	if err != nil {
		return &CorruptError{File: segmentName(p.segment), Index: index, Err: err}
	}
	*out = e
	return nil
}

func (l *Log) findEntry(index uint64) (entryPos, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if last, _ := l.lastEntry(); last == 0 || index < l.startIndex || index > last {
		return entryPos{}, false
	}
	return l.entryPositions[index-l.startIndex], true
}

func (l *Log) readEntryBytes(p entryPos, b []byte) error {
	l.readMu.Lock()
	defer l.readMu.Unlock()
	if l.cachedReadSegment == nil || l.cachedReadSegment.number != p.segment {
		s, err := l.openSegment(p.segment)
		if err != nil {
			return err
		}
		if l.cachedReadSegment != nil {
			err = l.cachedReadSegment.file.Close()
		}
		if l.cachedReadSegment = s; err != nil {
			return err
		}
	}
	_, err := l.cachedReadSegment.file.ReadAt(b, int64(p.offset))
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
func (l *Log) StoreLogs(entries []*raft.Log) error { return l.appendEntries(entries, false) }

// Append is like StoreLogs, but the entries are durable only after the next call to Sync or to any other method that
// writes. Until then, a machine crash can lose all of them.
func (l *Log) Append(entries []*raft.Log) error { return l.appendEntries(entries, true) }

// Sync returns after all entries are durable. After a failed sync, it returns the same error again.
func (l *Log) Sync() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.syncLocked()
}

func (l *Log) appendEntries(entries []*raft.Log, deferSync bool) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if len(entries) == 0 {
		return nil
	}
	if err := l.checkContiguous(entries); err != nil {
		return err
	}
	return l.appendBatch(batchHeader{}, entries, deferSync)
}

// checkContiguous returns an error if the entries do not continue the log.
func (l *Log) checkContiguous(entries []*raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	last, term := l.lastEntry()
	for _, e := range entries {
		if last != 0 && e.Index != last+1 {
			return fmt.Errorf("log indexes must be consecutive, but entry %d comes after entry %d", e.Index, last)
		}
		if e.Term < term {
			return fmt.Errorf("log terms must not decrease, but entry %d has term %d after term %d",
				e.Index, e.Term, term)
		}
		last, term = e.Index, e.Term
	}
	return nil
}

// DeleteRange removes the entries min through max from the start or the end of the log. Removing a suffix or all
// entries is durable when DeleteRange returns nil. Removing a prefix deletes only whole segments, so entries that
// share a segment with later ones reappear when the log is reopened.
func (l *Log) DeleteRange(min, max uint64) error {
	if err := l.deleteEntries(min, max); err != nil {
		return err
	}
	return l.removeUnusedSegments()
}

func (l *Log) deleteEntries(min, max uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	switch {
	case last == 0 || max < min || max < first || min > last:
		return nil
	case max >= last && min > first:
		return l.appendBatch(batchHeader{TruncateFrom: min}, nil, false)
	case max >= last:
		// Truncate from index 1 rather than min. Entries before min that were compacted earlier may still be on disk,
		// and would otherwise reappear when the log is reopened.
		return l.appendBatch(batchHeader{TruncateFrom: 1}, nil, false)
	case min > first:
		return fmt.Errorf("cannot delete entries %d to %d from a log with entries %d to %d: "+
			"only a prefix or a suffix can be deleted", min, max, first, last)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entryPositions = slices.Delete(l.entryPositions, 0, int(max-first+1))
	l.startIndex = max + 1
	return nil
}

// removeUnusedSegments deletes the segment files that precede the log's first entry. It does not sync the directory, so
// a deleted file may reappear after a crash. That is harmless, because the caller has a snapshot that covers the file's
// entries.
func (l *Log) removeUnusedSegments() error {
	l.removeMu.Lock()
	defer l.removeMu.Unlock()
	l.writeMu.Lock()
	keep := l.tail.number
	l.writeMu.Unlock()
	l.mu.RLock()
	if len(l.entryPositions) > 0 {
		keep = l.entryPositions[0].segment
	}
	l.mu.RUnlock()
	for ; l.oldestSegment < keep; l.oldestSegment++ {
		if err := l.dir.Remove(segmentName(l.oldestSegment)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Revision returns the value last written by SetRevision, or 0 for a new log.
func (l *Log) Revision() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.revision
}

// SetRevision durably stores a counter in the log. The caller increments the counter each time it writes another file,
// and also stores it there. Comparing the two at the next start reveals whether the log or that file is outdated.
func (l *Log) SetRevision(revision uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.appendBatch(batchHeader{Revision: revision}, nil, false)
}

// Close closes the files. Concurrent and later calls to other methods return errors.
func (l *Log) Close() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.readMu.Lock()
	defer l.readMu.Unlock()
	var errs []error
	for _, s := range []*segment{l.tail, l.cachedReadSegment} {
		if s != nil {
			errs = append(errs, s.file.Close())
		}
	}
	return errors.Join(errs...)
}

// appendBatch appends a batch. It first syncs the previous batch, so that a power failure can tear only the last one.
// If deferSync is set, the sync of this batch is left to a later call. l.writeMu must be held.
func (l *Log) appendBatch(h batchHeader, entries []*raft.Log, deferSync bool) error {
	if err := l.syncLocked(); err != nil {
		return err
	}
	size := batchSize(entries)
	if l.tail.endOffset+size > l.segmentSize-markerBatchBytes {
		if err := l.rotateSegment(size); err != nil {
			return err
		}
	}
	return l.writeBatch(h, entries, deferSync)
}

// writeBatch writes a batch to the tail segment, which must have space for it.
func (l *Log) writeBatch(h batchHeader, entries []*raft.Log, deferSync bool) error {
	h.OwnerNodeHash = l.ownerID
	h.Seq = l.nextSeq
	h.Revision = cmp.Or(h.Revision, l.revision)
	b, h := encodeBatch(l.writeBuf, h, entries)
	if l.writeBuf = b; cap(b) > maxRetainedBufferBytes {
		l.writeBuf = nil
	}
	if _, err := l.tail.file.WriteAt(b, l.tail.endOffset); err != nil {
		return err
	}
	l.needsSync = true
	if !deferSync {
		if err := l.syncLocked(); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addBatchToIndex(l.tail, h, b)
	return nil
}

// syncLocked syncs the last batch if it is not durable yet. After a failure, it keeps returning the same error without
// trying again. A second attempt could report success, although the kernel has dropped the data that it failed to
// write. l.writeMu must be held.
func (l *Log) syncLocked() error {
	if l.needsSync && l.syncErr == nil {
		l.syncErr = l.tail.file.Sync()
		l.needsSync = false
	}
	return l.syncErr
}

// rotateSegment switches to a new segment that has space for a batch of the given size. It first creates the new
// segment, and then seals the current one with a marker that announces it. In this order, a crash never leaves a
// marker whose segment does not exist.
func (l *Log) rotateSegment(size int64) error {
	next, err := l.createSegment(l.tail.number+1, size, batchHeader{
		Revision:   l.revision,
		Seq:        l.nextSeq + 1,
		FirstIndex: l.startIndex + uint64(len(l.entryPositions)),
	})
	if err != nil {
		return err
	}
	err = l.writeBatch(batchHeader{Flags: flagSegmentSealed}, nil, false)
	l.syncErr = errors.Join(err, l.tail.file.Close())
	l.tail = next
	l.nextSeq = l.nextSeq + 1
	return l.syncErr
}

// addBatchToIndex adds a batch to the in-memory index. The caller must hold l.mu or be the only user of the log.
func (l *Log) addBatchToIndex(s *segment, h batchHeader, b []byte) {
	last, _ := l.lastEntry()
	switch {
	case h.TruncateFrom != 0 && h.TruncateFrom <= l.startIndex:
		l.entryPositions = nil
		l.startIndex = 0
	case h.TruncateFrom != 0 && h.TruncateFrom <= last:
		l.entryPositions = l.entryPositions[:h.TruncateFrom-l.startIndex]
	}
	if len(l.entryPositions) == 0 && h.FirstIndex != 0 {
		l.startIndex = h.FirstIndex
	}
	for offset := int64(batchHeaderBytes); offset < batchHeaderBytes+int64(h.EntryBytes); {
		size := entrySize(b[offset:])
		l.entryPositions = append(l.entryPositions,
			entryPos{s.number, uint32(s.endOffset + offset), uint32(size), entryTerm(b[offset:])})
		offset += size
	}
	s.lastBatchOffset = s.endOffset
	s.endOffset = s.endOffset + h.sizeOnDisk()
	l.revision = h.Revision
	l.nextSeq = h.Seq + 1
}

// createSegment creates a segment that starts with a marker whose header is h. The file also has room for one batch of
// the given size and for the final marker that seals the segment. The file is renamed into place once its content is
// durable.
func (l *Log) createSegment(number uint64, size int64, h batchHeader) (*segment, error) {
	f, err := l.dir.Create(tempSegmentName)
	if err != nil {
		return nil, err
	}
	s := &segment{number: number, file: f}
	h.OwnerNodeHash = l.ownerID
	b, _ := encodeBatch(nil, h, nil)
	s.endOffset = int64(len(b))
	if err = writeZeros(f, max(l.segmentSize, s.endOffset+size+markerBatchBytes)); err == nil {
		_, err = f.WriteAt(b, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = l.dir.Rename(tempSegmentName, s.name())
	}
	if err == nil {
		err = l.dir.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), l.removeTempSegment())
	}
	return s, nil
}

// removeTempSegment frees the space of a segment whose creation did not finish, if there is one.
func (l *Log) removeTempSegment() error {
	if err := l.dir.Remove(tempSegmentName); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// writeZeros makes the file system allocate a file's blocks in advance. After Truncate or fallocate, the first sync of
// each block would have to commit the file system's journal. It writes one page at a time, because Linux would
// otherwise cache the file in large folios, which make each later sync more expensive.
func writeZeros(f File, size int64) (err error) {
	page := make([]byte, pageBytes)
	for offset := int64(0); offset < size && err == nil; offset += pageBytes {
		_, err = f.WriteAt(page[:min(pageBytes, size-offset)], offset)
	}
	return err
}
