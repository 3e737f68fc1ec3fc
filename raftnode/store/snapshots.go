package store

import (
	"bufio"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// RetainedSnapshots is the number of snapshots that are kept on disk.
const RetainedSnapshots = 2

const (
	snapshotsDir          = "snapshots"
	snapshotMetaFile      = "meta.json"
	snapshotStateFile     = "state.bin"
	unfinishedSnapshotExt = ".tmp"
	obsoleteSnapshotExt   = ".old"
)

// snapshotStore stores Raft's snapshots. Each snapshot is written to a temporary directory, which is renamed when
// the snapshot is complete. It is renamed again before its removal, so a directory named after an ID has all its files.
//
// It is used instead of raft.FileSnapshotStore, which has three problems:
//   - Its meta.json has no checksum, so a corrupt digit could assign the state to the wrong log index.
//   - It silently skips a corrupt snapshot and uses the previous one, although the entries in between have been
//     compacted. Raft itself does the same if the state machine rejects a snapshot. To prevent both, snapshotStore
//     lists only the newest snapshot and stops the node if that one is corrupt.
//   - It allows a failed write to be retried.
type snapshotStore struct {
	*Dir
	path string
}

var _ raft.SnapshotStore = (*snapshotStore)(nil)

// snapshotMeta is the content of meta.json.
type snapshotMeta struct {
	raft.SnapshotMeta
	Checksum uint32 // of state.bin, CRC32C
}

// newSnapshotID returns the ID for a new snapshot, which is also the name of its directory. The ID consists of the
// term, the index and a timestamp, so IDs sort from oldest to newest. Each timestamp is greater than the previous
// one. This keeps IDs unique even if a follower takes a snapshot and receives one for the same entry within a
// millisecond.
func (d *Dir) newSnapshotID(term, index uint64) string {
	d.membershipMu.Lock()
	defer d.membershipMu.Unlock()
	d.lastSnapshotMillis = max(d.lastSnapshotMillis+1, time.Now().UnixMilli())
	return fmt.Sprintf("%010d-%016d-%013d", term, index, d.lastSnapshotMillis)
}

// recordSnapshotIndex records that a snapshot with the given index is on disk.
func (d *Dir) recordSnapshotIndex(index uint64) {
	d.membershipMu.Lock()
	defer d.membershipMu.Unlock()
	d.snapshotIndex.Store(max(d.snapshotIndex.Load(), index))
}

var snapshotIDPattern = regexp.MustCompile(`^\d{10}-\d{16}-\d{13}$`)

var opWriteSnapshot = diskOp{description: "a write of a snapshot"}

// Snapshots returns the store for Raft's snapshots. The store keeps the last RetainedSnapshots snapshots, lists only
// the newest, and verifies the checksum of the whole snapshot when opening it. Corruption and failed writes are
// reported to Fatal.
//
// Call Snapshots before each start of raft, and never while raft is running. It deletes incomplete snapshots, and
// empties the log if the newest snapshot supersedes it.
func (d *Dir) Snapshots() (raft.SnapshotStore, error) {
	s := d.newSnapshotStore()
	if d.offline {
		return s, nil // read-only: do not remove incomplete snapshots
	}
	err := d.failStop.runDiskOp(s.path, opWriteSnapshot, func() error {
		if err := errors.Join(os.MkdirAll(s.path, privateDirMode), syncDir(d.path)); err != nil {
			return err
		}
		return s.removeLeftovers(unfinishedSnapshotExt, obsoleteSnapshotExt)
	})
	if err == nil {
		err = d.dropSupersededLog()
	}
	return s, err
}

func (d *Dir) newSnapshotStore() *snapshotStore {
	return &snapshotStore{Dir: d, path: filepath.Join(d.path, snapshotsDir)}
}

// listIDs returns the IDs of the complete snapshots, the oldest first. It ignores other names.
func (s *snapshotStore) listIDs() ([]string, error) {
	entries, err := os.ReadDir(s.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var ids []string
	for _, e := range entries {
		if snapshotIDPattern.MatchString(e.Name()) && e.IsDir() {
			ids = append(ids, e.Name())
		}
	}
	return ids, nil
}

// newestMeta returns the metadata of the newest snapshot. If there is none, its Index is 0.
func (s *snapshotStore) newestMeta() (snapshotMeta, error) {
	ids, err := s.listIDs()
	if err != nil || len(ids) == 0 {
		return snapshotMeta{}, err
	}
	return s.loadMeta(ids[len(ids)-1])
}

// loadMeta reads and verifies meta.json of one snapshot.
func (s *snapshotStore) loadMeta(id string) (m snapshotMeta, err error) {
	path := filepath.Join(s.path, id, snapshotMetaFile)
	err = s.readRecord(path, &m)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = &CorruptError{File: path, Reason: "this file of the newest snapshot is missing", Err: err}
	case err == nil && m.ID != id:
		err = &CorruptError{File: path, Reason: fmt.Sprintf("the file belongs to snapshot %s", m.ID)}
	}
	return m, err
}

// List returns the newest snapshot, if there is one.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if err := s.failStop.stopError(); err != nil {
		return nil, err
	}
	m, err := s.newestMeta()
	if err != nil {
		return nil, s.failStop.reportFatal(err)
	}
	if m.Index == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{&m.SnapshotMeta}, nil
}

// Open returns a snapshot after verifying its checksum. If there is no such snapshot any more, Open
// returns fs.ErrNotExist, which is not fatal.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.failStop.stopError(); err != nil {
		return nil, nil, err
	}
	m, f, err := s.openAndVerify(id)
	if err == nil {
		return &m.SnapshotMeta, f, nil
	}
	if found, statErr := exists(filepath.Join(s.path, id)); statErr == nil && !found {
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, fs.ErrNotExist)
	}
	return nil, nil, s.failStop.reportFatal(err)
}

func (s *snapshotStore) openAndVerify(id string) (m snapshotMeta, f *os.File, err error) {
	if m, err = s.loadMeta(id); err != nil {
		return m, nil, err
	}
	path := filepath.Join(s.path, id, snapshotStateFile)
	f, err = openFile(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil, &CorruptError{
			File:   path,
			Reason: "this file of the newest snapshot is missing",
			Err:    err,
		}
	}
	if err != nil {
		return m, nil, &DiskError{File: path, IsRead: true, Err: err}
	}
	sum := crc32.New(castagnoli)
	size, err := io.Copy(sum, f)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	switch {
	case err != nil:
		err = &CorruptError{File: path, Reason: fmt.Sprintf("the file cannot be read: %v", err), Err: err}
	case size != m.Size || sum.Sum32() != m.Checksum:
		err = &CorruptError{
			File: path,
			Reason: fmt.Sprintf(
				"the file has %d bytes and checksum %08x, but should have %d bytes and checksum %08x",
				size, sum.Sum32(), m.Size, m.Checksum),
		}
	default:
		return m, f, nil
	}
	return m, nil, errors.Join(err, f.Close())
}

// removeOld removes all snapshots except the newest RetainedSnapshots, and what is left of earlier removals.
func (s *snapshotStore) removeOld() error {
	ids, err := s.listIDs()
	if err != nil {
		return err
	}
	for ; len(ids) > RetainedSnapshots; ids = ids[1:] {
		path := filepath.Join(s.path, ids[0])
		s.warnIfNotRemoved(os.Rename(path, path+obsoleteSnapshotExt))
	}
	return s.removeLeftovers(obsoleteSnapshotExt)
}

// removeLeftovers removes the snapshots whose names have one of the extensions. It fails only if it cannot list them.
func (s *snapshotStore) removeLeftovers(extensions ...string) error {
	entries, err := os.ReadDir(s.path)
	for _, e := range entries {
		ext := filepath.Ext(e.Name())
		if slices.Contains(extensions, ext) && snapshotIDPattern.MatchString(strings.TrimSuffix(e.Name(), ext)) {
			s.options.Logger.Debug("removing obsolete snapshot", "name", e.Name())
			s.warnIfNotRemoved(os.RemoveAll(filepath.Join(s.path, e.Name())))
		}
	}
	return err
}

// warnIfNotRemoved logs the error of a removal, which costs only disk space. The Raft leader keeps a snapshot open while
// it retries a transfer, and until then NFS cannot remove the directory and Windows cannot rename it.
func (s *snapshotStore) warnIfNotRemoved(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // two sinks may close at once
		s.options.Logger.Warn("failed to remove obsolete snapshot; will retry later", "err", err)
	}
}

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
	sink := &snapshotSink{
		store:   s,
		tempDir: filepath.Join(s.path, id+unfinishedSnapshotExt),
		sum:     crc32.New(castagnoli),
	}
	sink.meta.SnapshotMeta = raft.SnapshotMeta{
		Version:            version,
		ID:                 id,
		Index:              index,
		Term:               term,
		Configuration:      conf,
		ConfigurationIndex: confIndex,
	}
	err := sink.runDiskOp(func() (err error) {
		if err = os.Mkdir(sink.tempDir, privateDirMode); err == nil {
			sink.file, err = os.OpenFile(filepath.Join(sink.tempDir, snapshotStateFile),
				os.O_WRONLY|os.O_CREATE|os.O_TRUNC, privateFileMode)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	sink.buffer = bufio.NewWriterSize(writerFunc(sink.writeToFile), 1<<16)
	return sink, nil
}

// runDiskOp runs one disk operation. An error stops the store.
func (s *snapshotSink) runDiskOp(operation func() error) error {
	return s.store.failStop.runDiskOp(s.tempDir, opWriteSnapshot, operation)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// writeToFile writes to the file and updates the checksum and size. It syncs the file after every
// snapshotSyncIntervalBytes, so that little unwritten data accumulates. Otherwise a sync of the Raft log could be slow,
// because the file system may write out the snapshot's data first.
func (s *snapshotSink) writeToFile(b []byte) (n int, err error) {
	err = s.runDiskOp(func() error {
		n, err = s.file.Write(b)
		if s.unsyncedBytes += n; err == nil && s.unsyncedBytes >= snapshotSyncIntervalBytes {
			s.unsyncedBytes = 0
			err = syncData(s.file)
		}
		return err
	})
	s.sum.Write(b[:n])
	s.meta.Size += int64(n)
	return n, err
}

func (s *snapshotSink) ID() string { return s.meta.ID }

func (s *snapshotSink) Write(b []byte) (int, error) { return s.buffer.Write(b) }

// Close finishes the snapshot and makes it durable. It then removes old snapshots, keeping the newest
// RetainedSnapshots. It returns an error if the store already has a newer snapshot than this one.
func (s *snapshotSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	if err := errors.Join(s.buffer.Flush(), s.runDiskOp(s.file.Sync), s.file.Close()); err != nil {
		return err
	}
	if err := s.store.stable.saveTermNow(); err != nil { // a snapshot must not contain a term that is not durable
		return err
	}
	s.meta.Checksum = s.sum.Sum32()
	// writeRecord also syncs the directory, which makes the directory entry of the state file durable too.
	if err := s.store.writeRecord(filepath.Join(s.tempDir, snapshotMetaFile), s.meta); err != nil {
		return err
	}
	err := s.runDiskOp(func() error {
		if err := os.Rename(s.tempDir, filepath.Join(s.store.path, s.meta.ID)); err != nil {
			return err
		}
		return syncDir(s.store.path)
	})
	if err == nil {
		err = s.runDiskOp(s.store.removeOld)
	}
	if err != nil {
		return err
	}
	s.store.recordSnapshotIndex(s.meta.Index)
	s.store.options.Logger.Debug("snapshot written", "id", s.meta.ID, "bytes", s.meta.Size)
	return s.failIfSuperseded()
}

// failIfSuperseded returns an error if the store has a newer snapshot than this one. That happens when the Raft leader
// sends a snapshot while this node is still writing its own.
//
// The error keeps raft from treating the older snapshot as its latest and forgetting the newer one. If that
// happened and this node became the leader, it could not replicate to a follower whose log stops at the newer
// snapshot. This is the "Older snapshot" workaround.
func (s *snapshotSink) failIfSuperseded() error {
	newest, err := s.store.newestMeta()
	if err == nil && newest.Index > s.meta.Index {
		err = fmt.Errorf("snapshot %s is not needed: the Raft leader has sent a newer one, %s", s.meta.ID, newest.ID)
	}
	return err
}

func (s *snapshotSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	return errors.Join(s.file.Close(), os.RemoveAll(s.tempDir))
}
