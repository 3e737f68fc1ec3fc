package store

import (
	"bufio"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// snapshotSink writes one snapshot. Raft uses it from one goroutine.
type snapshotSink struct {
	store  *snapshotStore
	meta   snapshotMeta
	dir    string // the temporary directory
	file   *os.File
	sum    hash.Hash32
	buffer *bufio.Writer
	done   bool

	unsynced int // bytes written since the last sync
}

var _ raft.SnapshotSink = (*snapshotSink)(nil)

// Create starts a new snapshot. List and Open ignore it until its sink is closed.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	_ raft.Transport) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version %d: only %d is supported", version, raft.SnapshotVersionMax)
	}
	id := s.newSnapshotID(term, index)
	k := &snapshotSink{store: s, dir: filepath.Join(s.path, id+unfinishedExt), sum: crc32.New(castagnoli)}
	k.meta.SnapshotMeta = raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: conf,
		ConfigurationIndex: confIndex}
	err := k.do(func() (err error) {
		if err = os.Mkdir(k.dir, privateDirMode); err == nil {
			k.file, err = os.OpenFile(filepath.Join(k.dir, stateFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, privateFileMode)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	k.buffer = bufio.NewWriterSize(writerFunc(k.flush), 1<<16)
	return k, nil
}

// do runs one disk operation. An error stops the store.
func (k *snapshotSink) do(operation func() error) error {
	return k.store.fail.do(k.dir, opWriteSnapshot, operation)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// flush writes to the file and updates the checksum and size. It syncs the file every syncSnapshotBytes, because a
// sync of the log may have to wait for all unwritten data on the disk.
func (k *snapshotSink) flush(b []byte) (n int, err error) {
	err = k.do(func() error {
		n, err = k.file.Write(b)
		if k.unsynced += n; err == nil && k.unsynced >= syncSnapshotBytes {
			k.unsynced = 0
			err = syncData(k.file)
		}
		return err
	})
	k.sum.Write(b[:n])
	k.meta.Size += int64(n)
	return n, err
}

func (k *snapshotSink) ID() string { return k.meta.ID }

func (k *snapshotSink) Write(b []byte) (int, error) { return k.buffer.Write(b) }

// Close makes the snapshot durable and complete, and removes the oldest ones beyond
// RetainedSnapshots. It returns an error if there is a newer snapshot.
func (k *snapshotSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	if err := errors.Join(k.buffer.Flush(), k.do(k.file.Sync), k.file.Close()); err != nil {
		return err
	}
	if err := k.store.stable.saveTermNow(); err != nil { // a snapshot must not contain a term that is not durable
		return err
	}
	k.meta.Checksum = k.sum.Sum32()
	// This also syncs the directory, and with it the name of the state file.
	if err := k.store.writeRecord(filepath.Join(k.dir, metaFile), k.meta); err != nil {
		return err
	}
	err := k.do(func() error {
		if err := os.Rename(k.dir, filepath.Join(k.store.path, k.meta.ID)); err != nil {
			return err
		}
		return syncDir(k.store.path)
	})
	if err == nil {
		err = k.do(k.store.removeOld)
	}
	if err != nil {
		return err
	}
	k.store.options.Logger.Debug("snapshot written", "id", k.meta.ID, "bytes", k.meta.Size)
	return k.checkNewest()
}

// checkNewest returns an error if there is a newer snapshot, which happens when the Raft leader sends one while this
// node is writing its own. If Close succeeded, raft would treat the older snapshot as its latest. As a leader, it
// could then not send the entries after the newer snapshot to a follower whose log ends there.
func (k *snapshotSink) checkNewest() error {
	newest, err := k.store.newest()
	if err == nil && newest.Index > k.meta.Index {
		err = fmt.Errorf("snapshot %s is not needed: the Raft leader has sent a newer one, %s", k.meta.ID, newest.ID)
	}
	return err
}

func (k *snapshotSink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	return errors.Join(k.file.Close(), os.RemoveAll(k.dir))
}
