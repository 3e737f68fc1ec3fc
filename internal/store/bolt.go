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

// stateKey is the key of the only record in raft.db.
const stateKey = "SidelockState"

// bbolt memory-maps its file and trusts the content. With a corrupt file it can return an older record or panic,
// sometimes on goroutines where the panic cannot be recovered. bbolt therefore never opens a file from an earlier
// process: findState extracts the record, and createState writes it to a new file.

// createState replaces raft.db with a new file that contains s, and opens it. A crash leaves either the old file or
// the complete new one.
func (d *Dir) createState(path string, s raftState) error {
	f, err := openTemp(path)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if d.db, err = raftboltdb.New(boltOptions(f.Name())); err != nil {
		if f, openErr := os.Open(f.Name()); openErr == nil {
			defer f.Close()
			return cmp.Or(CheckMap(f), err) // bbolt reports missing mmap support as "no such device"
		}
		return err
	}
	if err := d.saveState(s); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func boltOptions(path string) raftboltdb.Options {
	return raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
	}}
}

// saveState stores the state in one transaction. A panic in bbolt or a fault on its memory map is returned as a
// CorruptError.
func (d *Dir) saveState(s raftState) (err error) {
	path := filepath.Join(d.path, raftFile)
	raw, err := d.encode(path, s)
	if err != nil {
		return err
	}
	if len(raw) > maxStateBytes {
		return fmt.Errorf("the Raft state is %d bytes, which exceeds the limit of %d", len(raw), maxStateBytes)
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
	if err := d.db.Set([]byte(stateKey), raw); err != nil {
		return err
	}
	d.lastSaveDuration.Store(int64(time.Since(start)))
	if d.options.OnFsync != nil {
		for range syncs {
			d.options.OnFsync(time.Since(start).Seconds()/syncs, 0)
		}
	}
	return nil
}

// readState reads and verifies the state in raft.db. It returns fs.ErrNotExist if there is no file.
func (d *Dir) readState(path string) (s raftState, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return s, fmt.Errorf("read term and vote: %w", err)
	}
	raw, err := findState(content)
	if err != nil {
		return s, &CorruptError{File: path, Reason: fmt.Sprintf("the file is corrupt or truncated (%v)", err), Err: err}
	}
	err = d.decode(path, raw, &s)
	return s, err
}

const (
	boltMagic       = 0xED0CDAED
	boltVersion     = 2
	pageHeaderBytes = 16
)

// maxStateBytes is the maximum size of the record. bbolt stores a bucket inline in its parent's page if it takes at
// most a quarter of a page, and the smallest page size is 4 KiB.
const maxStateBytes = 900

// findState extracts the record from the content of a bbolt file. The record is in the root page of the last
// transaction. It has its own checksum, so the rest of the page does not matter.
func findState(content []byte) ([]byte, error) {
	m, err := readLatestMeta(content)
	if err != nil {
		return nil, err
	}
	size := uint64(m.PageSize)
	switch {
	case m.HighWaterMark > uint64(len(content))/size:
		return nil, fmt.Errorf("%d bytes, but %d pages of %d bytes are in use", len(content), m.HighWaterMark, size)
	case m.Root >= m.HighWaterMark:
		return nil, fmt.Errorf("page %d is out of bounds", m.Root)
	}
	root := content[m.Root*size : (m.Root+1)*size]
	_, record, found := bytes.Cut(root, []byte(stateKey))
	if !found {
		return nil, errors.New("the record is missing")
	}
	return jsontext.NewDecoder(bytes.NewReader(record)).ReadValue()
}

// boltMeta is a meta page of bbolt format version 2, in native byte order.
type boltMeta struct {
	Magic, Version, PageSize, Flags uint32
	Root, Sequence, Freelist        uint64
	HighWaterMark                   uint64 // pages from this one on are not in use
	Transaction, Checksum           uint64
}

// readLatestMeta returns the newer of the two meta pages. If one is corrupt, the other is not a substitute, because
// it may be missing the last transaction, which could be a vote. A power failure cannot tear a meta page, since it
// fits in one sector.
func readLatestMeta(content []byte) (boltMeta, error) {
	first, err := readMeta(content, 0)
	if err != nil {
		return first, err
	}
	second, err := readMeta(content, int(first.PageSize))
	if err != nil || second.Transaction > first.Transaction {
		return second, err
	}
	return first, nil
}

// readMeta reads the meta page at an offset.
func readMeta(content []byte, offset int) (m boltMeta, err error) {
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
