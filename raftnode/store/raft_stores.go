package store

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/wal"
)

// LogCacheEntries is the number of recent log entries that are cached in memory. An entry has at most 256 KiB of
// commands, so the cache takes at most 16 MiB.
const LogCacheEntries = 64

// openRaftStores opens and verifies raft.db, the log and the metadata of the newest snapshot, and checks that they are
// consistent with each other and with the membership.
func (d *Dir) openRaftStores() error {
	snapshot, err := d.newSnapshotStore().newestMeta()
	if err != nil {
		return err
	}
	d.recordSnapshotIndex(snapshot.Index)
	path := filepath.Join(d.path, raftDBFile)
	record, err := d.readRaftRecord(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.createLog(path, snapshot.Index)
	}
	if err != nil {
		return err
	}
	if d.wal, err = d.openLog(); err != nil {
		return err
	}
	d.stable = newStableStore(path, d.failStop, record.State, d.saveRaftState)
	d.log = &Log{
		inner:      d.wal,
		path:       d.logDir().path,
		failStop:   d.failStop,
		onFsync:    d.recordSync,
		beforeSync: d.options.BeforeSync,
		saveTerm:   d.stable.saveTermNow,
	}
	if start := d.wal.StartIndex(); start > snapshot.Index+1 {
		return &CorruptError{
			File:  d.log.path,
			Index: start - 1,
			Reason: fmt.Sprintf("the entry is missing from the log, and the newest snapshot only reaches entry %d",
				snapshot.Index),
		}
	}
	if err := d.checkRevision(record.Revision); err != nil {
		return err
	}
	if err := d.checkLogMatchesMembership(d.membership); err != nil {
		return err
	}
	if err := d.dropSupersededLog(); err != nil {
		return err
	}
	return d.failStop.runDiskOp(path, opWriteRaftState, func() error { return d.rebuildStableStore(path, record.State) })
}

// createLog creates an empty log. It is called when raft.db does not exist at path. Only a new node may lack that file,
// so createLog returns a CorruptError if the directory shows signs of earlier use.
func (d *Dir) createLog(path string, snapshot uint64) error {
	if d.membership.HasJoinedCluster() || snapshot > 0 { // a node that forgot its vote could vote twice in one term
		return &CorruptError{
			File:   path,
			Reason: "the file is missing, but this node is a member of a cluster",
		}
	}
	log, err := d.openLog()
	if err == nil { // a crash may have interrupted the first Open
		if log.Revision() > 0 {
			err = &CorruptError{
				File:   path,
				Reason: "the file is missing, but the log shows that this node has run before",
			}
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
	return d.failStop.runDiskOp(dir.path, opWriteLog, func() error {
		if err := errors.Join(os.MkdirAll(dir.path, privateDirMode), syncDir(d.path)); err != nil {
			return err
		}
		return wal.Create(dir, d.logOwnerID())
	})
}

func (d *Dir) logDir() logDir { return logDir{filepath.Join(d.path, logDirName)} }

// logOwnerID returns a hash of the node ID. The log stores it in every batch, so that a file from another node's log
// is detected.
func (d *Dir) logOwnerID() uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(d.nodeID))
	return sum.Sum64()
}

// openLog opens and verifies the log.
func (d *Dir) openLog() (*wal.Log, error) {
	dir := d.logDir()
	files := wal.Dir(dir)
	if d.options.WrapLogDir != nil {
		files = d.options.WrapLogDir(dir)
	}
	log, err := wal.Open(files, d.logOwnerID())
	switch {
	case err == nil:
		return log, nil
	case errors.Is(err, wal.ErrNoLog), errors.Is(err, fs.ErrNotExist):
		return nil, &CorruptError{
			File:   dir.path,
			Reason: "the log is missing or empty, but " + raftDBFile + " exists",
			Err:    err,
		}
	}
	return nil, wrapDiskError(dir.path, true, err)
}

// checkLogMatchesMembership returns an error if the log and the membership contradict each other, which means that
// one of them was lost or replaced. There are two rules:
//   - If the log has entries, the node must have made a bootstrap promise or joined a cluster.
//   - The log must have entries if the membership records that it was initialized, or if the node is an initial voter
//     that has joined. An initial voter always writes its first entry before it joins.
func (d *Dir) checkLogMatchesMembership(m Membership) error {
	_, last, err := d.LastTermAndIndex()
	switch {
	case err != nil:
		return err
	case last > 0 && m.BootstrapPromise == nil && !m.HasJoinedCluster():
		return &CorruptError{
			File:   filepath.Join(d.path, membershipFile),
			Reason: "this is an outdated copy: it records no cluster, but the log has entries",
		}
	case last == 0 && (m.LogInitialized || m.HasJoinedCluster() && m.isBootstrapVoter(d.nodeID)):
		return &CorruptError{
			File:   d.log.path,
			Reason: "the log is empty, but this node has been a member of cluster " + m.ClusterID,
		}
	}
	return nil
}

// closeRaftStores closes the log and raft.db, if they are open.
func (d *Dir) closeRaftStores() (err error) {
	if d.wal != nil {
		err = d.wal.Close()
	}
	if d.raftDB != nil {
		err = errors.Join(err, d.raftDB.Close())
	}
	return err
}

// dropSupersededLog empties the log if the newest snapshot supersedes it. That is the case if the log stops short of the
// snapshot's last index, or has an entry with a different term at that index. Raft normally empties the log itself
// after it installs a snapshot, but it can be stopped between the two steps. This is part of the "Stale log"
// workaround.
func (d *Dir) dropSupersededLog() error {
	snapshot, err := d.newSnapshotStore().newestMeta()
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

// LastTermAndIndex returns the term and index of the last log entry, or those of the newest snapshot if the log has no
// later entry.
func (d *Dir) LastTermAndIndex() (term, index uint64, err error) {
	snapshot, err := d.newSnapshotStore().newestMeta()
	if err != nil {
		return 0, 0, d.failStop.reportFatal(err)
	}
	last, err := d.log.LastIndex()
	if err != nil || last <= snapshot.Index {
		return snapshot.Term, snapshot.Index, err
	}
	var entry raft.Log
	err = d.log.GetLog(last, &entry)
	return entry.Term, last, err
}

// RewriteVote stores Raft's term and vote again without changing them, which takes as long as voting does. Any error has
// been reported to Fatal.
func (d *Dir) RewriteVote() error { return d.stable.rewrite() }

// SaveTerm writes Raft's current term to disk, unless it is already there. The node must not send any message that
// depends on the term until SaveTerm has returned nil. Any error has been reported to Fatal.
func (d *Dir) SaveTerm() error { return d.stable.SaveTerm() }

// StoredTerm returns Raft's term as it is on disk.
func (d *Dir) StoredTerm() uint64 { return d.stable.storedTerm() }

// LastTermWrite returns when the last write of a new term or vote started and finished. end is zero while that write is in
// progress, and both are zero if there has been none. It does not wait for the disk.
func (d *Dir) LastTermWrite() (start, end time.Time) { return d.stable.lastWrite() }

// LogWriteInProgress reports whether log entries are being written or synced, and since when. It does not wait for the
// disk.
func (d *Dir) LogWriteInProgress() (since time.Time, writing bool) { return d.log.WriteInProgress() }

type syncTiming struct {
	took, previous time.Duration
	endedAt        time.Time
}

// RecentSyncDuration returns the shorter of the last two syncs of log entries or of Raft's term or vote, because one slow
// sync does not make a slow disk. It returns 0 if there has been none within maxAge.
func (d *Dir) RecentSyncDuration(maxAge time.Duration) time.Duration {
	if last := d.lastSync.Load(); last != nil && time.Since(last.endedAt) < maxAge {
		return min(last.took, last.previous)
	}
	return 0
}

func (d *Dir) recordSync(seconds float64, entries int) {
	next := syncTiming{took: time.Duration(seconds * float64(time.Second)), endedAt: time.Now()}
	if last := d.lastSync.Load(); last != nil {
		next.previous = last.took
	}
	d.lastSync.Store(&next)
	if d.options.OnFsync != nil {
		d.options.OnFsync(seconds, entries)
	}
}

// StoredTermAndIndex returns Raft's current term and the index of the last entry, as stored on disk. Each is zero
// if there is none, and both are zero after Close.
//
// It never waits for the disk, and is safe to call while raft is changing the log. It reads the log's last index
// first and the snapshot's index second. In the opposite order, raft could install a snapshot and empty the log between
// the two reads, and the result would be too low.
func (d *Dir) StoredTermAndIndex() (term, last uint64) {
	term = d.StoredTerm()
	last, err := d.log.LastIndex()
	if err != nil {
		return 0, 0
	}
	return term, max(last, d.snapshotIndex.Load())
}

// RaftStores returns the log store and the stable store to pass to raft.NewRaft, and the underlying Log for all other
// callers.
func (d *Dir) RaftStores() (raft.LogStore, raft.StableStore, *Log) {
	cached, err := raft.NewLogCache(LogCacheEntries, d.log)
	if err != nil {
		panic(err) // only if LogCacheEntries is not positive
	}
	return copyingLogCache{cached}, d.stable, d.log
}

// copyingLogCache caches shallow copies of the entries. This is the "Retained responses" workaround: the leader passes
// pointers into its futures, so the originals would keep the results of all their commands in memory.
type copyingLogCache struct{ *raft.LogCache }

func (c copyingLogCache) StoreLogs(entries []*raft.Log) error {
	copies := make([]*raft.Log, len(entries))
	for i, entry := range entries {
		copies[i] = new(*entry)
	}
	return c.LogCache.StoreLogs(copies)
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
	f, err := openFile(filepath.Join(d.path, name), os.O_RDWR, 0)
	return logFile{f}, err
}

func (d logDir) Create(name string) (wal.File, error) {
	f, err := openFile(filepath.Join(d.path, name), os.O_RDWR|os.O_CREATE|os.O_TRUNC, privateFileMode)
	return logFile{f}, err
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
