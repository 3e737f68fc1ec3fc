package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"
)

const (
	segmentExt      = ".wal"
	tempSegmentName = "new" // name of a segment that is still being created
)

func segmentName(number uint64) string { return fmt.Sprintf("%010d%s", number, segmentExt) }

// ErrNoLog is returned by Open if the directory has no segment.
var ErrNoLog = errors.New("the directory contains no log segments")

// Create creates a log in an empty directory. A crash leaves either a complete log or none. The owner argument
// identifies the log and must differ from that of every other log.
func Create(dir Dir, owner uint64) error { return create(dir, owner, segmentBytes) }

func create(dir Dir, owner uint64, size int64) error {
	l := &Log{dir: dir, ownerID: owner, segmentSize: size}
	s, err := l.createSegment(1, 0, batchHeader{Seq: 1})
	if err != nil {
		return err
	}
	return s.file.Close()
}

// Open reads and verifies the whole log, and cleans up after a write that a crash interrupted. It returns ErrNoLog, a
// *CorruptError or an I/O error.
func Open(dir Dir, owner uint64) (*Log, error) { return open(dir, owner, segmentBytes) }

func open(dir Dir, owner uint64, size int64) (*Log, error) {
	l := &Log{dir: dir, ownerID: owner, segmentSize: size}
	numbers, err := l.listSegments()
	if err == nil && len(numbers) == 0 {
		err = ErrNoLog
	}
	for i := 0; i < len(numbers) && l.tail == nil && err == nil; i++ {
		err = l.loadSegment(numbers[i], numbers[i+1:])
	}
	if err == nil {
		err = l.removeTempSegment()
	}
	if err == nil {
		err = dir.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// listSegments returns the numbers of the log's segments in ascending order. If the numbers have a gap, it returns
// only those after the last gap.
//
// A gap is normal after a crash during compaction, and the next compaction deletes the leftover segments. A gap can
// also mean that a file was lost. The caller detects that by comparing StartIndex with its snapshot.
func (l *Log) listSegments() (numbers []uint64, err error) {
	names, err := l.dir.List()
	for _, name := range names {
		digits, ok := strings.CutSuffix(name, segmentExt)
		number, err := strconv.ParseUint(digits, 10, 64)
		if ok && err == nil && segmentName(number) == name {
			numbers = append(numbers, number)
		}
	}
	if err != nil || len(numbers) == 0 {
		return nil, err
	}
	slices.Sort(numbers)
	l.oldestSegment = numbers[0]
	first := len(numbers) - 1
	for first > 0 && numbers[first-1]+1 == numbers[first] {
		first--
	}
	return numbers[first:], nil
}

// loadSegment reads and indexes a segment. The second argument lists the numbers of all later segments.
func (l *Log) loadSegment(number uint64, following []uint64) error {
	s, err := l.openSegment(number)
	if err != nil {
		return err
	}
	buf, err := l.readWholeSegment(s)
	full := false
	if err == nil {
		full, err = l.scanBatches(s, buf)
	}
	switch {
	case err != nil:
	case full && len(following) == 0:
		err = &CorruptError{File: segmentName(number + 1), Err: errors.New("the segment file is missing")}
	case !full && len(following) > 0:
		err = l.removeUnusedNextSegment(s, following)
	}
	if err == nil {
		err = s.rewriteLastBatch(buf)
	}
	if err == nil && !full {
		l.tail = s
		return nil
	}
	return errors.Join(err, s.file.Close())
}

// readWholeSegment reads a whole segment.
func (l *Log) readWholeSegment(s *segment) ([]byte, error) {
	size, err := s.file.Size()
	if err != nil {
		return nil, err
	}
	if size < l.segmentSize || size%sectorSize != 0 {
		return nil, &CorruptError{
			File: s.name(),
			Err:  fmt.Errorf("the segment has an invalid size of %d bytes", size),
		}
	}
	buf := make([]byte, size)
	_, err = s.file.ReadAt(buf, 0)
	return buf, err
}

// removeUnusedNextSegment is called when s is not sealed, yet later segments exist. A crash during rotateSegment can
// cause this, by leaving one new segment without entries. In that case, the new segment is removed. In any other case,
// s has lost its last batches, and the result is a CorruptError.
func (l *Log) removeUnusedNextSegment(s *segment, following []uint64) error {
	next, err := l.openSegment(following[0])
	if err != nil {
		return err
	}
	buf, err := l.readWholeSegment(next)
	if err := errors.Join(err, next.file.Close()); err != nil {
		return err
	}
	h, err := parseHeader(buf)
	if err != nil || h.Seq != l.nextSeq+1 || len(following) > 1 || !isZero(buf[sectorSize:]) {
		return &CorruptError{
			File: s.name(),
			Err:  fmt.Errorf("the end of the segment is missing, although the log continues in %s", next.name()),
		}
	}
	return l.dir.Remove(next.name())
}

// scanBatches verifies the batches of a segment, whose content is buf, and adds them to the in-memory index. It reports
// whether the segment is full, which means that its last batch announces another segment.
func (l *Log) scanBatches(s *segment, buf []byte) (full bool, err error) {
	for int(s.endOffset) < len(buf) {
		b := buf[s.endOffset:]
		if s.endOffset > 0 && isZero(b[:sectorSize]) {
			return false, l.checkNoLaterBatch(s, b)
		}
		h, err := parseHeader(b)
		if err == nil {
			err = l.checkHeader(h)
		}
		if err == nil && h.sizeOnDisk() > int64(len(b)) {
			err = errors.New("the batch extends past the end of the file")
		}
		if err != nil {
			return false, s.corruptBatchError(err)
		}
		batch := b[:h.sizeOnDisk()]
		if err := l.checkEntries(s, h, batch); err != nil {
			if countZeroSectors(batch[sectorSize:]) > h.ZeroSectors { // torn write from a power failure
				return false, l.checkNoLaterBatch(s, b[h.sizeOnDisk():])
			}
			return false, err
		}
		l.addBatchToIndex(s, h, batch)
		if h.Flags&flagSegmentSealed != 0 {
			return true, nil
		}
	}
	return false, s.corruptBatchError(errors.New("the marker that should end the segment is missing"))
}

// corruptBatchError returns the error for a corrupt batch at s.endOffset.
func (s *segment) corruptBatchError(err error) error {
	return &CorruptError{File: s.name(), Err: fmt.Errorf("invalid batch at offset %d: %w", s.endOffset, err)}
}

// checkHeader verifies that a batch belongs to this log and has the next sequence number.
func (l *Log) checkHeader(h batchHeader) error {
	switch {
	case h.OwnerNodeHash != l.ownerID:
		return errors.New("the batch belongs to another node's log")
	case l.nextSeq != 0 && h.Seq != l.nextSeq:
		return fmt.Errorf("the batch has sequence number %d, expected %d", h.Seq, l.nextSeq)
	}
	return nil
}

// checkEntries verifies that the entries of a batch are intact and directly follow the log's last entry.
func (l *Log) checkEntries(s *segment, h batchHeader, batch []byte) error {
	var entries []*raft.Log
	for rest := batch[batchHeaderBytes : batchHeaderBytes+h.EntryBytes]; len(rest) > 0; {
		e := &raft.Log{}
		size := entrySize(rest)
		err := errChecksum
		if size <= int64(len(rest)) {
			err = parseEntry(rest[:size], e)
		}
		if err != nil {
			return &CorruptError{File: s.name(), Index: h.FirstIndex + uint64(len(entries)), Err: err}
		}
		entries, rest = append(entries, e), rest[size:]
	}
	if err := l.checkContiguous(entries); err != nil {
		return &CorruptError{File: s.name(), Err: err}
	}
	return nil
}

// checkNoLaterBatch returns an error if another batch follows a missing or torn one. b is the rest of the segment. A
// power failure can damage only the last batch, so a later one proves that durable data was lost.
func (l *Log) checkNoLaterBatch(s *segment, b []byte) error {
	for ; len(b) > 0; b = b[sectorSize:] {
		if h, err := parseHeader(b); err == nil && h.OwnerNodeHash == l.ownerID {
			return s.corruptBatchError(errors.New("the batch is missing or incomplete, but later batches exist"))
		}
	}
	return nil
}

// rewriteLastBatch writes the segment's last complete batch again, zeroes the remains of any interrupted write after
// it, and syncs the file.
//
// The previous process may have exited because the sync of that batch failed. The batch is then readable from the
// page cache without being on disk. Syncing alone would not help, because after a failed sync the kernel no longer
// considers the pages dirty.
func (s *segment) rewriteLastBatch(buf []byte) error {
	rest := bytes.TrimRight(buf[s.endOffset:], "\x00")
	clear(rest)
	if _, err := s.file.WriteAt(buf[s.lastBatchOffset:s.endOffset+int64(len(rest))], s.lastBatchOffset); err != nil {
		return err
	}
	return s.file.Sync()
}

// Dir is the directory of a log. Only one goroutine at a time creates and removes files.
type Dir interface {
	// List returns the names of all files.
	List() ([]string, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	// Create creates an empty file, or truncates an existing one.
	Create(name string) (File, error)
	// Rename renames a file. The new name must not be in use.
	Rename(from, to string) error
	// Remove removes a file.
	Remove(name string) error
	// Sync returns once all changes to directory entries are durable.
	Sync() error
}

// File is one file of a log.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Size returns the length in bytes.
	Size() (int64, error)
	// Sync returns after the content and the length are durable.
	Sync() error
}
