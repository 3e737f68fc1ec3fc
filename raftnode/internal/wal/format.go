package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

const (
	sectorSize       = 512 // bytes that a disk writes atomically
	formatVersion    = 2   // later formats must not move the version or the header checksum
	batchHeaderBytes = 4 + 1 + 1 + 2 + 5*8 + 2*4
	entryHeaderBytes = 4 + 1 + 3*8 + 2*4 // size of an entry without data and extensions
	markerBatchBytes = sectorSize        // size of a batch without entries
)

// flagSegmentSealed marks the last batch of a segment and indicates that another segment follows.
const flagSegmentSealed = 1

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	byteOrder  = binary.LittleEndian
)

// batchHeader is the header of a batch. On disk, its checksum precedes it.
type batchHeader struct {
	Version       uint8
	Flags         uint8
	_             uint16
	OwnerNodeHash uint64 // identifies the node that the log belongs to
	Seq           uint64 // sequence number; increases by one per batch
	Revision      uint64 // see Log.SetRevision
	TruncateFrom  uint64 // if not 0, removes the entries from this index on
	FirstIndex    uint64 // index of the first entry; in the marker that starts a segment, the next index
	EntryBytes    uint32 // total size of the entries in bytes
	ZeroSectors   uint32 // number of sectors, not counting the header's, that were all zero when written
}

func (h batchHeader) encodeTo(b []byte) {
	h.Version = formatVersion
	_, _ = binary.Encode(b[4:], byteOrder, h) // fails only if b is too short
	byteOrder.PutUint32(b, crc32.Checksum(b[4:batchHeaderBytes], castagnoli))
}

// ErrUnsupportedFormat is the cause of a *CorruptError if the log has another format version.
var ErrUnsupportedFormat = errors.New("log format is not supported by this release")

var errChecksum = errors.New("checksum mismatch")

func parseHeader(b []byte) (h batchHeader, err error) {
	if len(b) < batchHeaderBytes || byteOrder.Uint32(b) != crc32.Checksum(b[4:batchHeaderBytes], castagnoli) {
		return h, errChecksum
	}
	if b[4] != formatVersion {
		return h, ErrUnsupportedFormat
	}
	_, err = binary.Decode(b[4:], byteOrder, &h)
	return h, err
}

// sizeOnDisk returns the number of bytes that the batch occupies in its segment.
func (h batchHeader) sizeOnDisk() int64 { return alignToSector(batchHeaderBytes + int64(h.EntryBytes)) }

func alignToSector(n int64) int64 { return (n + sectorSize - 1) / sectorSize * sectorSize }

// batchSize returns the number of bytes that a batch with these entries occupies in its segment.
func batchSize(entries []*raft.Log) int64 {
	size := batchHeaderBytes
	for _, e := range entries {
		size += entryHeaderBytes + len(e.Data) + len(e.Extensions)
	}
	return alignToSector(int64(size))
}

// encodeBatch encodes a batch, reusing b as the buffer. It returns the encoded batch and the completed header, which is
// h plus the fields that describe the entries.
func encodeBatch(b []byte, h batchHeader, entries []*raft.Log) ([]byte, batchHeader) {
	b = append(b[:0], make([]byte, batchHeaderBytes)...)
	for _, e := range entries {
		b = appendEntry(b, e)
	}
	if len(entries) > 0 {
		h.FirstIndex = entries[0].Index
	}
	h.EntryBytes = uint32(len(b) - batchHeaderBytes)
	b = append(b, make([]byte, alignToSector(int64(len(b)))-int64(len(b)))...)
	h.ZeroSectors = countZeroSectors(b[sectorSize:])
	h.encodeTo(b)
	return b, h
}

func appendEntry(b []byte, e *raft.Log) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0, byte(e.Type))
	b = byteOrder.AppendUint64(b, e.Index)
	b = byteOrder.AppendUint64(b, e.Term)
	appended := int64(0) // 0 means unknown
	if !e.AppendedAt.IsZero() {
		appended = e.AppendedAt.UnixMicro()
	}
	b = byteOrder.AppendUint64(b, uint64(appended))
	b = byteOrder.AppendUint32(b, uint32(len(e.Data)))
	b = byteOrder.AppendUint32(b, uint32(len(e.Extensions)))
	b = append(append(b, e.Data...), e.Extensions...)
	byteOrder.PutUint32(b[start:], crc32.Checksum(b[start+4:], castagnoli))
	return b
}

// entrySize returns the length of the entry at the start of b, without checking the entry.
func entrySize(b []byte) int64 {
	if len(b) < entryHeaderBytes {
		return entryHeaderBytes
	}
	return entryHeaderBytes + int64(byteOrder.Uint32(b[29:])) + int64(byteOrder.Uint32(b[33:]))
}

func entryTerm(b []byte) uint64 { return byteOrder.Uint64(b[13:]) }

// parseEntry decodes b, which must be exactly one entry. The result shares memory with b.
func parseEntry(b []byte, e *raft.Log) error {
	if entrySize(b) != int64(len(b)) || byteOrder.Uint32(b) != crc32.Checksum(b[4:], castagnoli) {
		return errChecksum
	}
	data := entryHeaderBytes + int(byteOrder.Uint32(b[29:]))
	*e = raft.Log{Type: raft.LogType(b[4]), Index: byteOrder.Uint64(b[5:]), Term: byteOrder.Uint64(b[13:])}
	if at := int64(byteOrder.Uint64(b[21:])); at != 0 {
		e.AppendedAt = time.UnixMicro(at)
	}
	if data > entryHeaderBytes {
		e.Data = b[entryHeaderBytes:data:data]
	}
	if len(b) > data {
		e.Extensions = b[data:]
	}
	return nil
}

func countZeroSectors(b []byte) (n uint32) {
	for ; len(b) >= sectorSize; b = b[sectorSize:] {
		if isZero(b[:sectorSize]) {
			n++
		}
	}
	return n
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }
