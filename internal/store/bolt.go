package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// raftStateKey is the key of the only record in raft.db.
const raftStateKey = "SidelockState"

// rebuildStableStore replaces raft.db with a new file that contains the state s, and opens the new file. A crash leaves
// either the old file or the complete new one.
//
// The file is recreated at every start because bbolt trusts the content of its memory-mapped file. If the file is
// corrupt, bbolt can return an older record or panic, sometimes on a goroutine where the panic cannot be recovered.
// bbolt is therefore never given a file from an earlier process; extractRaftStateRecord parses that file instead. This
// is the "Term checksum" workaround.
func (d *Dir) rebuildStableStore(path string, s raftState) error {
	f, err := createTempFile(path)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if d.raftDB, err = raftboltdb.New(boltOptions(f.Name())); err != nil {
		if f, openErr := os.Open(f.Name()); openErr == nil {
			defer f.Close()
			return cmp.Or(CheckMmapSupport(f), err) // bbolt reports missing mmap support as "no such device"
		}
		return err
	}
	if err := d.saveRaftState(s); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func boltOptions(path string) raftboltdb.Options {
	return raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
	}
}

// saveRaftState stores the state in one transaction. A panic in bbolt or a fault on its memory map is returned as a
// CorruptError.
func (d *Dir) saveRaftState(s raftState) (err error) {
	path := filepath.Join(d.path, raftDBFile)
	raw, err := d.encodeRecord(path, s)
	if err != nil {
		return err
	}
	if len(raw) > maxRaftStateBytes {
		return fmt.Errorf("the Raft state is %d bytes, which exceeds the limit of %d", len(raw), maxRaftStateBytes)
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = &CorruptError{File: path, Reason: fmt.Sprintf("the file is corrupt (%v)", r)}
		}
	}()
	const syncs = 2 // per bbolt transaction: the data pages, then the meta page
	start := time.Now()
	if d.options.BeforeSync != nil {
		for range syncs {
			d.options.BeforeSync(false)
		}
	}
	if err := d.raftDB.Set([]byte(raftStateKey), raw); err != nil {
		return err
	}
	perSync := time.Since(start).Seconds() / syncs
	for range syncs {
		d.recordSync(perSync, 0)
	}
	return nil
}

// readRaftState reads and verifies the state in raft.db. It returns fs.ErrNotExist if there is no file.
func (d *Dir) readRaftState(path string) (s raftState, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return s, fmt.Errorf("read term and vote: %w", err)
	}
	raw, err := extractRaftStateRecord(content)
	if err != nil {
		return s, &CorruptError{
			File:   path,
			Reason: fmt.Sprintf("the file is corrupt or truncated (%v)", err),
			Err:    err,
		}
	}
	err = d.decodeRecord(path, raw, &s)
	return s, err
}

const (
	boltMagic       = 0xED0CDAED
	boltVersion     = 2
	pageHeaderBytes = 16
)

// maxRaftStateBytes is the maximum size of the record in raft.db. extractRaftStateRecord searches only the root page,
// so the record must be small enough for bbolt to store it there. bbolt does that for a bucket that takes at most a
// quarter of a page, and the smallest page size is 4 KiB.
const maxRaftStateBytes = 900

// extractRaftStateRecord extracts the Raft state record from the content of a bbolt file, without using bbolt. It
// searches the root page of the last transaction for the record's key. The rest of the page is not verified, because
// the record has its own checksum.
func extractRaftStateRecord(content []byte) ([]byte, error) {
	m, err := readLatestMeta(content)
	if err != nil {
		return nil, err
	}
	size := uint64(m.PageSize)
	switch {
	case m.HighWaterMark > uint64(len(content))/size:
		return nil, fmt.Errorf("the file has only %d bytes, but its header lists %d pages of %d bytes",
			len(content), m.HighWaterMark, size)
	case m.RootPageID >= m.HighWaterMark:
		return nil, fmt.Errorf("root page %d is beyond the last page in use", m.RootPageID)
	}
	root := content[m.RootPageID*size : (m.RootPageID+1)*size]
	_, record, found := bytes.Cut(root, []byte(raftStateKey))
	if !found {
		return nil, errors.New("the record with the term and vote is missing")
	}
	return jsontext.NewDecoder(bytes.NewReader(record)).ReadValue()
}

// boltMeta is a meta page of bbolt format version 2, in native byte order.
type boltMeta struct {
	Magic, Version, PageSize, Flags uint32
	RootPageID, Sequence, Freelist  uint64
	HighWaterMark                   uint64 // pages from this one on are not in use
	Transaction, Checksum           uint64
}

// readLatestMeta returns the newer of bbolt's two meta pages, or an error if either is corrupt. Unlike bbolt, it does
// not fall back to the intact page. That page may predate the last transaction, so the node could forget a vote. A
// power failure cannot cause this error, since a meta page fits in one sector and is written atomically.
func readLatestMeta(content []byte) (boltMeta, error) {
	first, err := readBoltMeta(content, 0)
	if err != nil {
		return first, err
	}
	second, err := readBoltMeta(content, int(first.PageSize))
	if err != nil || second.Transaction > first.Transaction {
		return second, err
	}
	return first, nil
}

// readBoltMeta reads the meta page at an offset.
func readBoltMeta(content []byte, offset int) (m boltMeta, err error) {
	size := binary.Size(m)
	if len(content) < offset+pageHeaderBytes+size {
		return m, errors.New("a meta page is truncated")
	}
	b := content[offset+pageHeaderBytes:][:size]
	sum := fnv.New64a()
	_, _ = sum.Write(b[:size-8]) // all but the checksum
	_, err = binary.Decode(b, binary.NativeEndian, &m)
	switch {
	case err != nil:
	case m.Magic != boltMagic || m.Version != boltVersion:
		err = errors.New("a meta page is not in bbolt format 2")
	case m.Checksum != sum.Sum64() || m.PageSize == 0:
		err = errors.New("a meta page has a wrong checksum")
	}
	return m, err
}
