package store

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/store/wal"
)

// openRaft opens and verifies raft.db, the log and the metadata of the newest snapshot, and checks that they are
// consistent with each other and with the membership.
func (d *Dir) openRaft() error {
	snapshot, err := d.snapshots().newest()
	if err != nil {
		return err
	}
	path := filepath.Join(d.path, raftFile)
	state, err := d.readState(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.createLog(path, snapshot.Index)
	}
	if err != nil {
		return err
	}
	if d.wal, err = d.openLog(); err != nil {
		return err
	}
	d.stable = newStableStore(path, d.fail, state, d.saveState)
	d.log = &Log{inner: d.wal, path: d.logDir().path, fail: d.fail, onFsync: d.options.OnFsync,
		beforeSync: d.options.BeforeSync, saveTerm: d.stable.saveTermNow}
	if start := d.wal.StartIndex(); start > snapshot.Index+1 {
		return &CorruptError{File: d.log.path, Index: start - 1,
			Reason: fmt.Sprintf("is lost, and the newest usable snapshot ends at %d", snapshot.Index)}
	}
	if err := d.checkBootCounts(state); err != nil {
		return err
	}
	if err := d.checkLogMatchesMembership(d.membership); err != nil {
		return err
	}
	if err := d.dropStaleLog(); err != nil {
		return err
	}
	return d.fail.do(path, opWriteState, func() error { return d.createState(path, state) })
}

// createLog creates the log in a directory that has not joined a cluster and has no raft.db yet.
func (d *Dir) createLog(path string, snapshot uint64) error {
	if d.membership.Joined() || snapshot > 0 { // without raft.db it could vote twice under its old ID
		return &CorruptError{File: path, Reason: "is missing, but this node is a member of a cluster"}
	}
	log, err := d.openLog()
	if err == nil { // a crash may have interrupted the first Open
		if log.BootCount() > 0 {
			err = &CorruptError{File: path, Reason: "is missing, but the log has been in use"}
		}
		err = errors.Join(err, log.Close())
	}
	if err != nil && !errors.Is(err, wal.ErrNoLog) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if d.offline {
		return fmt.Errorf("%s is missing: this directory has never been part of a cluster", path)
	}
	dir := d.logDir()
	return d.fail.do(dir.path, opWriteLog, func() error {
		if err := errors.Join(os.MkdirAll(dir.path, privateDirMode), syncDir(d.path)); err != nil {
			return err
		}
		return wal.Create(dir, d.logOwner())
	})
}

func (d *Dir) logDir() logDir { return logDir{filepath.Join(d.path, logDirName)} }

// logOwner returns the number that identifies the log as this node's.
func (d *Dir) logOwner() uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(d.nodeID))
	return sum.Sum64()
}

// openLog opens and verifies the log.
func (d *Dir) openLog() (*wal.Log, error) {
	dir := d.logDir()
	files := wal.Dir(dir)
	if d.options.LogDir != nil {
		files = d.options.LogDir(dir)
	}
	log, err := wal.Open(files, d.logOwner())
	switch {
	case err == nil:
		return log, nil
	case errors.Is(err, wal.ErrNoLog), errors.Is(err, fs.ErrNotExist):
		return nil, &CorruptError{File: dir.path, Reason: "is missing or empty, but " + raftFile + " exists", Err: err}
	}
	return nil, fileError(dir.path, true, err)
}

// checkBootCounts returns an error if the log or raft.db is an older copy. Both store the boot count, and the two
// legitimately differ only after a crash in incrementBootCount.
func (d *Dir) checkBootCounts(state raftState) error {
	const older = "is an older copy: the directory was opened %d times, but this file records %d; " +
		"it may have lost a vote or an entry"
	logBoots := d.wal.BootCount()
	switch {
	case logBoots > state.BootCount:
		return &CorruptError{File: d.stable.file, Reason: fmt.Sprintf(older, logBoots, state.BootCount)}
	case logBoots < state.BootCount && !(state.Opening && logBoots == state.BootCount-1):
		return &CorruptError{File: d.log.path, Reason: fmt.Sprintf(older, state.BootCount, logBoots)}
	}
	return nil
}

// checkLogMatchesMembership returns an error if the log and the membership are inconsistent. A node first promises,
// then writes the first Raft entry, and then joins. A node with entries must therefore have promised or joined, and a
// node that has recorded its first entry must have entries.
func (d *Dir) checkLogMatchesMembership(m Membership) error {
	_, last, err := d.LastEntry()
	switch {
	case err != nil:
		return err
	case last > 0 && m.Promise == nil && !m.Joined():
		return &CorruptError{File: filepath.Join(d.path, membershipFile),
			Reason: "is an older copy: it records no cluster, but the log has entries"}
	case last == 0 && (m.LogInitialized || m.Joined() && m.isBootstrapVoter(d.nodeID)):
		return &CorruptError{File: d.log.path, Reason: "is empty, but this node has been a member of cluster " + m.ClusterID}
	}
	return nil
}

// closeRaft closes what openRaft has opened.
func (d *Dir) closeRaft() (err error) {
	if d.wal != nil {
		err = d.wal.Close()
	}
	if d.db != nil {
		err = errors.Join(err, d.db.Close())
	}
	return err
}

// dropStaleLog empties a log that the newest snapshot supersedes. Raft does this itself after installing a snapshot,
// unless it is shut down or the process exits first. A log is stale if it ends before the snapshot, or if its entry
// at the snapshot's last index has a different term.
func (d *Dir) dropStaleLog() error {
	snapshot, err := d.snapshots().newest()
	if err != nil {
		return err
	}
	first, err := d.log.FirstIndex()
	if err != nil || first == 0 || first > snapshot.Index {
		return err
	}
	var e raft.Log
	switch err := d.log.GetLog(snapshot.Index, &e); {
	case errors.Is(err, raft.ErrLogNotFound): // the log ends before the snapshot
	case err != nil || e.Term == snapshot.Term:
		return err
	}
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	return d.log.DeleteRange(first, last)
}

// LastEntry returns the term and the index of the last entry, in the log or within the newest snapshot.
func (d *Dir) LastEntry() (term, index uint64, err error) {
	snapshot, err := d.snapshots().newest()
	if err != nil {
		return 0, 0, d.fail.report(err)
	}
	last, err := d.log.LastIndex()
	if err != nil || last <= snapshot.Index {
		return snapshot.Term, snapshot.Index, err
	}
	var entry raft.Log
	err = d.log.GetLog(last, &entry)
	return entry.Term, last, err
}

// SaveTerm returns nil once Raft's current term is on disk. No message that depends on the term may leave the process
// before then. Any error has been reported to Fatal.
func (d *Dir) SaveTerm() error { return d.stable.SaveTerm() }

// StoredTerm returns Raft's term as it is on disk.
func (d *Dir) StoredTerm() uint64 { return d.stable.storedTerm() }

// Writing reports whether log entries are being written or synced, and since when. It does not wait for the disk.
func (d *Dir) Writing() (since time.Time, writing bool) { return d.log.Writing() }

// LastSaveDuration returns how long the last write of Raft's term or vote took.
func (d *Dir) LastSaveDuration() time.Duration { return time.Duration(d.lastSaveDuration.Load()) }

// StoredTermAndIndex returns Raft's term and the index of the last entry, as stored on disk. Each is zero if there is
// none, and both are zero after Close. It does not read any entry, because raft may be changing the log concurrently.
// It reads the log before the snapshot, because raft empties the log after installing a snapshot.
func (d *Dir) StoredTermAndIndex() (term, last uint64) {
	term = d.StoredTerm()
	last, err := d.log.LastIndex()
	var snapshot snapshotMeta
	if err == nil {
		snapshot, err = d.snapshots().newest()
	}
	if err != nil {
		return 0, 0
	}
	return term, max(last, snapshot.Index)
}

// RaftStores returns the two stores for raft.NewRaft and the underlying log. Only raft may use the first two: once
// the store has failed, they terminate the calling goroutine wherever raft would panic.
func (d *Dir) RaftStores() (raft.LogStore, raft.StableStore, *Log) {
	cached, err := raft.NewLogCache(CachedEntries, d.log)
	if err != nil {
		panic(err) // only if CachedEntries is not positive
	}
	return failStopLog{cached}, failStopStable{d.stable}, d.log
}

// failStopLog and failStopStable terminate raft's calling goroutine after an error, running its deferred calls. Raft
// would panic if it could not read an entry or write a term. That would print a stack trace and change the exit code
// while the process is already shutting down because of the error reported to Fatal.
type (
	failStopLog    struct{ *raft.LogCache }
	failStopStable struct{ *StableStore }
)

var (
	_ raft.LogStore          = failStopLog{}
	_ raft.MonotonicLogStore = failStopLog{}
	_ raft.StableStore       = failStopStable{}
)

// GetLog reads an entry. It returns only if the entry was read or does not exist.
func (s failStopLog) GetLog(index uint64, out *raft.Log) error {
	err := s.LogCache.GetLog(index, out)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		runtime.Goexit()
	}
	return err
}

// SetUint64 sets a number. For the current term, it returns only if the store has not failed.
func (s failStopStable) SetUint64(key []byte, val uint64) error {
	err := s.StableStore.SetUint64(key, val)
	if err != nil && string(key) == keyCurrentTerm {
		runtime.Goexit()
	}
	return err
}

// logDir implements wal.Dir for the directory of the log.
type logDir struct{ path string }

var _ wal.Dir = logDir{}

func (d logDir) List() ([]string, error) {
	entries, err := os.ReadDir(d.path)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (d logDir) Open(name string) (wal.File, error) {
	f, err := os.OpenFile(filepath.Join(d.path, name), os.O_RDWR, 0)
	return logFile{f}, err
}

func (d logDir) Create(name string) (wal.File, error) {
	f, err := os.OpenFile(filepath.Join(d.path, name), os.O_RDWR|os.O_CREATE|os.O_TRUNC, privateFileMode)
	if err != nil {
		return nil, err
	}
	return logFile{f}, preserveOwner(f, d.path)
}

func (d logDir) Rename(from, to string) error {
	return os.Rename(filepath.Join(d.path, from), filepath.Join(d.path, to))
}

func (d logDir) Remove(name string) error { return os.Remove(filepath.Join(d.path, name)) }
func (d logDir) Sync() error              { return syncDir(d.path) }

type logFile struct{ *os.File }

func (f logFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f logFile) Sync() error { return syncData(f.File) }
