package wal

import (
	"cmp"
	"errors"

	"github.com/hashicorp/raft"
)

// write appends a batch. It first syncs the previous batch, so that a power failure can tear only the last one. If
// deferSync is set, the sync of this batch is left to a later call. l.writeMu must be held.
func (l *Log) write(h batchHeader, entries []*raft.Log, deferSync bool) error {
	if err := l.sync(); err != nil {
		return err
	}
	size := batchSize(entries)
	if l.tail.endOffset+size > l.segmentSize-markerBytes {
		if err := l.rotateSegment(size); err != nil {
			return err
		}
	}
	return l.writeBatch(h, entries, deferSync)
}

// writeBatch writes a batch to the tail segment, which must have space for it.
func (l *Log) writeBatch(h batchHeader, entries []*raft.Log, deferSync bool) error {
	h.Owner, h.Seq, h.BootCount = l.owner, l.nextSeq, cmp.Or(h.BootCount, l.bootCount)
	b, h := encodeBatch(l.buf, h, entries)
	if l.buf = b; cap(b) > maxRetainedBufferBytes {
		l.buf = nil
	}
	if _, err := l.tail.file.WriteAt(b, l.tail.endOffset); err != nil {
		return err
	}
	l.unsynced = true
	if !deferSync {
		if err := l.sync(); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.indexBatch(l.tail, h, b)
	return nil
}

// sync syncs the last batch if necessary. Errors are sticky, because another sync of the file would succeed even
// though the kernel has dropped the data that it could not write. l.writeMu must be held.
func (l *Log) sync() error {
	if l.unsynced && l.syncErr == nil {
		l.syncErr = l.tail.file.Sync()
		l.unsynced = false
	}
	return l.syncErr
}

// rotateSegment seals the tail with a marker and switches to a new segment that has space for a batch of the given
// size. The new segment is complete before the marker is written, so a crash never leaves a marker without the
// segment that it announces.
func (l *Log) rotateSegment(size int64) error {
	next, err := l.createSegment(l.tail.number+1, size, batchHeader{BootCount: l.bootCount, Seq: l.nextSeq + 1,
		FirstIndex: l.first + uint64(len(l.entries))})
	if err != nil {
		return err
	}
	err = l.writeBatch(batchHeader{Flags: flagLast}, nil, false)
	l.syncErr = errors.Join(err, l.tail.file.Close())
	l.tail, l.nextSeq = next, l.nextSeq+1
	return l.syncErr
}

// indexBatch adds a batch to the in-memory index. The caller must hold l.mu or be the only user of the log.
func (l *Log) indexBatch(s *segment, h batchHeader, b []byte) {
	last, _ := l.lastEntry()
	switch {
	case h.TruncateFrom != 0 && h.TruncateFrom <= l.first:
		l.entries, l.first = nil, 0
	case h.TruncateFrom != 0 && h.TruncateFrom <= last:
		l.entries = l.entries[:h.TruncateFrom-l.first]
	}
	if len(l.entries) == 0 && h.FirstIndex != 0 {
		l.first = h.FirstIndex
	}
	for offset := int64(headerBytes); offset < headerBytes+int64(h.Length); {
		size := entrySize(b[offset:])
		l.entries = append(l.entries, entryPos{s.number, uint32(s.endOffset + offset), uint32(size), entryTerm(b[offset:])})
		offset += size
	}
	s.lastBatchOffset, s.endOffset = s.endOffset, s.endOffset+h.size()
	l.bootCount, l.nextSeq = h.BootCount, h.Seq+1
}

// createSegment creates a segment that contains a first batch and has space for a batch of the given size and a
// marker. The file is renamed into place once its content is durable.
func (l *Log) createSegment(number uint64, size int64, h batchHeader) (*segment, error) {
	f, err := l.dir.Create(tempSegmentName)
	if err != nil {
		return nil, err
	}
	s := &segment{number: number, file: f}
	h.Owner = l.owner
	b, _ := encodeBatch(nil, h, nil)
	s.endOffset = int64(len(b))
	if err = f.Truncate(max(l.segmentSize, s.endOffset+size+markerBytes)); err == nil {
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
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}
