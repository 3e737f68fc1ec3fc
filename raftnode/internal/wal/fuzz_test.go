package wal

import (
	"bytes"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// fixChecksums corrects the checksums of a segment, as far as it can be parsed.
func fixChecksums(b []byte) {
	for len(b) >= sectorSize && !isZero(b[:sectorSize]) {
		byteOrder.PutUint32(b, crc32.Checksum(b[4:batchHeaderBytes], castagnoli))
		h, err := parseHeader(b)
		if err != nil || h.sizeOnDisk() > int64(len(b)) {
			return
		}
		for rest := b[batchHeaderBytes : batchHeaderBytes+h.EntryBytes]; entrySize(rest) <= int64(len(rest)); {
			size := entrySize(rest)
			byteOrder.PutUint32(rest, crc32.Checksum(rest[4:size], castagnoli))
			rest = rest[size:]
		}
		b = b[h.sizeOnDisk():]
	}
}

// Any two segments, even with correct checksums, are either rejected as corrupt or yield a log that can be used.
func FuzzOpen(f *testing.F) {
	const segmentSize = 4 * sectorSize
	for appends := range 4 {
		d := newSimDisk(rand.New(rand.NewPCG(1, 1)))
		if err := create(d, testOwner, segmentSize); err != nil {
			f.Fatal(err)
		}
		l, err := open(d, testOwner, segmentSize)
		for i := 1; err == nil && i <= appends; i++ {
			err = l.StoreLog(&raft.Log{Index: uint64(i), Term: 1, Data: []byte("command")})
		}
		if err == nil && appends > 1 {
			err = l.DeleteRange(2, 3)
		}
		if err != nil {
			f.Fatal(err)
		}
		var content [2][]byte
		for i := range content {
			if file := d.files[segmentName(uint64(i+1))]; file != nil {
				content[i] = bytes.TrimRight(file.content, "\x00")
			}
		}
		f.Add(content[0], content[1], true)
	}
	f.Fuzz(func(t *testing.T, first, second []byte, fix bool) {
		d := newSimDisk(rand.New(rand.NewPCG(1, 1)))
		for i, content := range [][]byte{first, second} {
			if i == 0 || len(content) > 0 {
				padded := make([]byte, max(segmentSize, alignToSector(int64(len(content)))))
				if copy(padded, content); fix {
					fixChecksums(padded)
				}
				d.files[segmentName(uint64(i+1))] = &simFile{disk: d, content: padded}
			}
		}
		l, err := open(d, testOwner, segmentSize)
		if err != nil {
			if !errors.As(err, new(*CorruptError)) {
				t.Fatalf("Open = %v, want a CorruptError", err)
			}
			return
		}
		defer l.Close()
		l.SizeAfter(0)
		if _, err := readModel(l); err != nil {
			return // for example, a header that contradicts the index of its first entry
		}
		// The log may reject these writes, but must not panic.
		last, term := l.lastEntry()
		if last+1 != 0 {
			_ = l.StoreLog(&raft.Log{Index: last + 1, Term: term})
		}
		start, _ := l.FirstIndex()
		_ = l.DeleteRange(start, start)
	})
}
