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
var ErrNoLog = errors.New("there is no log")

// Create creates a log in an empty directory. A crash leaves either a complete log or none. owner must be a number
// that no other log has.
func Create(dir Dir, owner uint64) error { return create(dir, owner, segmentBytes) }

func create(dir Dir, owner uint64, size int64) error {
	l := &Log{dir: dir, owner: owner, segmentSize: size}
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
	l := &Log{dir: dir, owner: owner, segmentSize: size}
	numbers, err := l.listSegments()
	if err == nil && len(numbers) == 0 {
		err = ErrNoLog
	}
	for i := 0; i < len(numbers) && l.tail == nil && err == nil; i++ {
		err = l.loadSegment(numbers[i], numbers[i+1:])
	}
	if err == nil {
		err = dir.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// listSegments returns the segment numbers in order, omitting segments before a gap. A crash during a removal leaves
// such a gap, and the next removal deletes the segments before it. A lost file also leaves a gap, which the caller
// can detect with StartIndex.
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

// loadSegment reads and indexes a segment. following holds the numbers of the segments after it.
func (l *Log) loadSegment(number uint64, following []uint64) error {
	s, err := l.openSegment(number)
	if err != nil {
		return err
	}
	buf, err := l.readWholeSegment(s)
	full := false
	if err == nil {
		full, err = l.scan(s, buf)
	}
	switch {
	case err != nil:
	case full && len(following) == 0:
		err = &CorruptError{File: segmentName(number + 1), Err: errors.New("is missing")}
	case !full && len(following) > 0:
		err = l.removePreparedSegment(s, following)
	}
	if err == nil {
		err = s.rewriteTail(buf)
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
		return nil, &CorruptError{File: s.name(), Err: fmt.Errorf("is truncated or too long: it has %d bytes", size)}
	}
	buf := make([]byte, size)
	_, err = s.file.ReadAt(buf, 0)
	return buf, err
}

// removePreparedSegment removes the segment that an interrupted write had prepared. If anything else follows a
// segment that is not full, that segment has lost its end and an error is returned.
func (l *Log) removePreparedSegment(s *segment, following []uint64) error {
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
		return &CorruptError{File: s.name(), Err: fmt.Errorf("is missing its last batches: the log continues in %s",
			next.name())}
	}
	return l.dir.Remove(next.name())
}

// scan reads the batches of a segment. It reports whether the segment is full, so that another one
// follows.
func (l *Log) scan(s *segment, buf []byte) (full bool, err error) {
	for int(s.endOffset) < len(buf) {
		b := buf[s.endOffset:]
		if s.endOffset > 0 && isZero(b[:sectorSize]) {
			return false, l.checkNoLaterBatch(s, b)
		}
		h, err := parseHeader(b)
		if err == nil {
			err = l.checkHeader(h)
		}
		if err == nil && h.size() > int64(len(b)) {
			err = errors.New("extends past the end of the file")
		}
		if err != nil {
			return false, s.corruptBatchError(err)
		}
		batch := b[:h.size()]
		if err := l.checkEntries(s, h, batch); err != nil {
			if countZeroSectors(batch[sectorSize:]) > h.ZeroSectors { // torn write from a power failure
				return false, l.checkNoLaterBatch(s, b[h.size():])
			}
			return false, err
		}
		l.indexBatch(s, h, batch)
		if h.Flags&flagLast != 0 {
			return true, nil
		}
	}
	return false, s.corruptBatchError(errors.New("is missing"))
}

// corruptBatchError returns the error for a corrupt batch at s.endOffset.
func (s *segment) corruptBatchError(err error) error {
	return &CorruptError{File: s.name(), Err: fmt.Errorf("the batch at byte %d %w", s.endOffset, err)}
}

// checkHeader verifies that a batch is the next one of this log.
func (l *Log) checkHeader(h batchHeader) error {
	switch {
	case h.Owner != l.owner:
		return errors.New("belongs to another node's log")
	case l.nextSeq != 0 && h.Seq != l.nextSeq:
		return fmt.Errorf("has sequence number %d, expected %d", h.Seq, l.nextSeq)
	}
	return nil
}

// checkEntries verifies the entries of a batch, and that they continue the log.
func (l *Log) checkEntries(s *segment, h batchHeader, batch []byte) error {
	var entries []*raft.Log
	for rest := batch[headerBytes : headerBytes+h.Length]; len(rest) > 0; {
		e, size := &raft.Log{}, entrySize(rest)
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

// checkNoLaterBatch verifies that b, the data after the last complete batch, contains no batch. If it does, a batch
// in between was lost.
func (l *Log) checkNoLaterBatch(s *segment, b []byte) error {
	for ; len(b) > 0; b = b[sectorSize:] {
		if h, err := parseHeader(b); err == nil && h.Owner == l.owner {
			return s.corruptBatchError(errors.New("is missing, but later batches exist"))
		}
	}
	return nil
}

// rewriteTail rewrites the last batch and zeroes the remains of an interrupted write. The process that wrote the
// batch may have exited without a successful sync. The batch may then exist only in the page cache, and a sync alone
// would do nothing.
func (s *segment) rewriteTail(buf []byte) error {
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
	// Truncate sets the length. New bytes are zero.
	Truncate(size int64) error
	// Sync returns after the content and the length are durable.
	Sync() error
}
