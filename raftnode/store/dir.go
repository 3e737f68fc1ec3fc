package store

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/sidelock/sidelock/raftnode/internal/wal"
)

// Options configures a data directory when it is opened.
type Options struct {
	// Fatal is called once, with the first error that requires the process to exit, such as a corrupt entry or a failed
	// or stalled write. All later writes return that error. Fatal may be called on any goroutine, including raft's own,
	// so it must not use the stores or wait for raft to stop. Raft may panic as soon as Fatal returns, if it cannot
	// read an entry. Fatal must not be nil.
	Fatal func(error)
	// OnFsync, if set, is called after each sync of new log entries, with the duration of the write and the number
	// of entries. Writing Raft's term or vote takes three syncs, and OnFsync is called for each with zero entries.
	OnFsync func(seconds float64, entries int)
	// Logger receives events of interest to an operator. If it is nil, nothing is logged.
	Logger *slog.Logger
	// ReleaseVersion is the version of this sidelock build. It is stored in the files that this build writes. If an
	// older version cannot read a file, its error can then say which version wrote it.
	ReleaseVersion string

	// WrapLogDir, if set, wraps or replaces the log directory, so that tests can simulate a disk.
	WrapLogDir func(wal.Dir) wal.Dir
	// BeforeSync, if set, is called before each sync of the log or of Raft's term and vote, so that tests can
	// simulate a slow disk. deferred is true if the sync runs in the background, after StoreLogs has returned.
	BeforeSync func(deferred bool)
	// BeforePeersSync is like BeforeSync, for peers.json.
	BeforePeersSync func()
}

// Dir is one open data directory. Its methods are safe for concurrent use.
type Dir struct {
	path      string // for file operations; may be relative if offline is set
	absPath   string // for messages
	offline   bool   // the directory was opened with OpenOffline
	options   Options
	failStop  *failStop
	dirLock   *os.File
	nodeID    string
	bootCount uint64

	wal    *wal.Log
	raftDB *raftboltdb.BoltStore
	log    *Log
	stable *StableStore

	lastSync atomic.Pointer[syncTiming] // see RecentSyncDuration

	peersMu      sync.Mutex // held during writes of peers.json
	writeMu      sync.Mutex // held during writes of membership.json
	membershipMu sync.Mutex // guards membership for readers; never held during disk I/O
	membership   Membership

	// lastSnapshotMillis is the Unix time in the most recently generated snapshot ID. It is guarded by membershipMu.
	lastSnapshotMillis int64
	snapshotIndex      atomic.Uint64 // of the newest snapshot
}

// Open opens a data directory for exclusive use by this process. It creates the directory if necessary, verifies it,
// and increments the boot count. It returns ErrInUse, a *CorruptError, *FormatError, *UnfinishedRecoveryError or
// *DiskError, or a file system error. Every error says how to fix the problem.
func Open(path string, o Options) (*Dir, error) { return openDir(path, o, false) }

// OpenOffline opens the existing directory of a stopped node for inspection or recovery. It does not increment the
// boot count, and it accepts a directory with an unfinished recovery. It accesses the files through path as given, so
// a relative path works even if the process may not enter the directory's ancestors.
func OpenOffline(path string, o Options) (*Dir, error) { return openDir(path, o, true) }

func openDir(path string, o Options, offline bool) (*Dir, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	absPath, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	if !offline {
		path = absPath
	}
	d := &Dir{path: path, absPath: absPath, offline: offline, options: o, failStop: &failStop{onFatal: o.Fatal}}
	if offline {
		err = d.requireInitialized()
	} else {
		err = makeDir(path)
	}
	if err == nil {
		d.dirLock, err = d.lock()
	}
	if err != nil {
		return nil, withSuggestedFix(path, err)
	}
	if err := d.loadOrInitialize(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// makeDir durably creates the directory, accessible only to its owner.
func makeDir(path string) error {
	found, err := exists(path)
	if err == nil && !found {
		if err = os.MkdirAll(path, privateDirMode); err == nil {
			err = syncDir(filepath.Dir(path))
		}
	}
	if err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return nil
}

// requireInitialized returns an error if no node has stored data in the directory.
func (d *Dir) requireInitialized() error {
	err := d.loadMembership()
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w. To fix: specify the directory that `sidelock serve` uses", d.absPath, ErrNotDataDir)
	}
	return err
}

// loadOrInitialize reads and verifies the content of the directory, or initializes it with a new node ID if it is
// empty. It increments the boot count unless the directory was opened offline.
func (d *Dir) loadOrInitialize() error {
	err := d.loadMembership()
	if errors.Is(err, fs.ErrNotExist) {
		d.nodeID = newNodeID()
		err = d.saveMembership(Membership{})
	}
	if err == nil {
		err = d.openRaftStores()
	}
	if err != nil || d.offline {
		return err
	}
	// This is the second revision of this start, which checkRevision relies on.
	return d.stable.updateAndSave(func(next *raftState) {
		next.BootCount++
		d.bootCount = next.BootCount
	})
}

// Path returns the absolute path of the directory.
func (d *Dir) Path() string { return d.absPath }

// NodeID returns the ID of the node, which is tied to the data directory.
func (d *Dir) NodeID() string { return d.nodeID }

// BootCount returns the number of times the directory has been opened, including this time. Peers use it to detect a
// directory that was rolled back or copied.
func (d *Dir) BootCount() uint64 { return d.bootCount }

// Err returns the error that stopped the store, ErrClosed after Close, or nil.
func (d *Dir) Err() error { return d.failStop.stopError() }

// Close closes the directory and releases its lock. The caller must shut down raft first. After Close, operations
// return ErrClosed, which is not reported to Fatal. A second Close does nothing.
func (d *Dir) Close() error {
	d.peersMu.Lock()
	defer d.peersMu.Unlock()
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	if errors.Is(d.Err(), ErrClosed) {
		return nil
	}
	d.failStop.close()
	err := d.closeRaftStores()
	// Closing the descriptor releases the lock. The lock file is not deleted, because another process might be locking
	// it at the same moment.
	return errors.Join(err, d.dirLock.Close())
}
