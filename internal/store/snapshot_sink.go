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

// snapshotSyncIntervalBytes is the number of bytes that are written to a new snapshot between two syncs.
const snapshotSyncIntervalBytes = 1 << 20

// snapshotSink writes one snapshot. Raft uses it from one goroutine.
type snapshotSink struct {
	store   *snapshotStore
	meta    snapshotMeta
	tempDir string // the temporary directory
	file    *os.File
	sum     hash.Hash32
	buffer  *bufio.Writer
	closed  bool

	unsyncedBytes int // bytes written since the last sync
}

var _ raft.SnapshotSink = (*snapshotSink)(nil)

// Create starts a new snapshot. List and Open ignore it until its sink is closed.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	_ raft.Transport) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version %d: only %d is supported", version, raft.SnapshotVersionMax)
	}
	id := s.newSnapshotID(term, index)
	k := &snapshotSink{store: s, tempDir: filepath.Join(s.path, id+unfinishedSnapshotExt), sum: crc32.New(castagnoli)}
	k.meta.SnapshotMeta = raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: conf,
		ConfigurationIndex: confIndex}
	err := k.runDiskOp(func() (err error) {
		if err = os.Mkdir(k.tempDir, privateDirMode); err == nil {
			k.file, err = os.OpenFile(filepath.Join(k.tempDir, snapshotStateFile),
				os.O_WRONLY|os.O_CREATE|os.O_TRUNC, privateFileMode)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	k.buffer = bufio.NewWriterSize(writerFunc(k.writeToFile), 1<<16)
	return k, nil
}

// runDiskOp runs one disk operation. An error stops the store.
func (k *snapshotSink) runDiskOp(operation func() error) error {
	return k.store.failStop.runDiskOp(k.tempDir, opWriteSnapshot, operation)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// writeToFile writes to the file and updates the checksum and size. It syncs the file after every
// snapshotSyncIntervalBytes, so that little unwritten data accumulates. Otherwise a sync of the Raft log could be slow,
// because the file system may write out the snapshot's data first.
func (k *snapshotSink) writeToFile(b []byte) (n int, err error) {
	err = k.runDiskOp(func() error {
		n, err = k.file.Write(b)
		if k.unsyncedBytes += n; err == nil && k.unsyncedBytes >= snapshotSyncIntervalBytes {
			k.unsyncedBytes = 0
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

// Close finishes the snapshot and makes it durable. It then removes old snapshots, keeping the newest
// RetainedSnapshots. It returns an error if the store already has a newer snapshot than this one.
func (k *snapshotSink) Close() error {
	if k.closed {
		return nil
	}
	k.closed = true
	if err := errors.Join(k.buffer.Flush(), k.runDiskOp(k.file.Sync), k.file.Close()); err != nil {
		return err
	}
	if err := k.store.stable.saveTermNow(); err != nil { // a snapshot must not contain a term that is not durable
		return err
	}
	k.meta.Checksum = k.sum.Sum32()
	// writeRecord also syncs the directory, which makes the directory entry of the state file durable too.
	if err := k.store.writeRecord(filepath.Join(k.tempDir, snapshotMetaFile), k.meta); err != nil {
		return err
	}
	err := k.runDiskOp(func() error {
		if err := os.Rename(k.tempDir, filepath.Join(k.store.path, k.meta.ID)); err != nil {
			return err
		}
		return syncDir(k.store.path)
	})
	if err == nil {
		err = k.runDiskOp(k.store.removeOld)
	}
	if err != nil {
		return err
	}
	k.store.options.Logger.Debug("snapshot written", "id", k.meta.ID, "bytes", k.meta.Size)
	return k.failIfSuperseded()
}

// failIfSuperseded returns an error if the store has a newer snapshot than this one. That happens when the Raft leader
// sends a snapshot while this node is still writing its own.
//
// The error keeps raft from treating the older snapshot as its latest and forgetting the newer one. If that
// happened and this node became the leader, it could not replicate to a follower whose log stops at the newer
// snapshot. This is the "Older snapshot" workaround.
func (k *snapshotSink) failIfSuperseded() error {
	newest, err := k.store.newestMeta()
	if err == nil && newest.Index > k.meta.Index {
		err = fmt.Errorf("snapshot %s is not needed: the Raft leader has sent a newer one, %s", k.meta.ID, newest.ID)
	}
	return err
}

func (k *snapshotSink) Cancel() error {
	if k.closed {
		return nil
	}
	k.closed = true
	return errors.Join(k.file.Close(), os.RemoveAll(k.tempDir))
}
