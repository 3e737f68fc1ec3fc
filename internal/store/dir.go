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

	"github.com/sidelock/sidelock/internal/store/wal"
)

type Options struct {
	// Fatal is called once, with the first error that requires the process to exit: a corrupt entry, or a write that
	// failed or hangs. All later uses of the stores return that error. Fatal may be called on any goroutine,
	// including raft's own, so it must not wait for raft to stop. It is required.
	Fatal func(error)
	// OnFsync, if set, is called after each StoreLogs with its duration and number of entries. It is also called
	// twice after each write of Raft's term or vote, with half the duration and zero entries.
	OnFsync func(seconds float64, entries int)
	// Logger receives events of interest to an operator. If it is nil, nothing is logged.
	Logger *slog.Logger
	// Release is the version of this build. It is stored in the directory, so that an older release
	// can tell the operator which release to use.
	Release string

	// LogDir and BeforeSync let tests simulate a disk. LogDir, if set, replaces the log directory. BeforeSync, if
	// set, is called before each sync of the log or of Raft's term and vote; later is true if StoreLogs has left the
	// sync to the background.
	LogDir     func(wal.Dir) wal.Dir
	BeforeSync func(later bool)
}

// Dir is one open data directory. Its methods are safe for concurrent use.
type Dir struct {
	path      string
	offline   bool // see OpenOffline
	options   Options
	fail      *failStop
	lock      *os.File
	nodeID    string
	bootCount uint64

	wal    *wal.Log
	db     *raftboltdb.BoltStore
	log    *Log
	stable *StableStore

	lastSaveDuration atomic.Int64 // see LastSaveDuration

	mu         sync.Mutex // held during writes of membership.json and peers.json
	stateMu    sync.Mutex // also held when membership changes, but never during disk I/O
	membership Membership

	lastSnapshotMillis int64 // Unix time in the ID of the last snapshot created; guarded by stateMu
}

// Open opens a data directory for exclusive use by this process. It creates the directory if necessary, verifies it,
// and increments the boot count. It returns ErrInUse, a *CorruptError, *FormatError, *UnfinishedRecoveryError or
// *DiskError, or a file system error. Every error includes a remedy.
func Open(path string, o Options) (*Dir, error) { return openDir(path, o, false) }

// OpenOffline opens the existing directory of a stopped node for inspection or recovery. It does not increment the
// boot count, and it accepts a directory with an unfinished recovery.
func OpenOffline(path string, o Options) (*Dir, error) { return openDir(path, o, true) }

func openDir(path string, o Options, offline bool) (*Dir, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	d := &Dir{path: path, offline: offline, options: o, fail: &failStop{fatal: o.Fatal}}
	if offline {
		err = d.checkExists()
	} else {
		err = makeDir(path)
	}
	if err == nil {
		d.lock, err = lockDir(path, offline)
	}
	if err != nil {
		return nil, addRemedy(path, err)
	}
	if err := d.load(); err != nil {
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

// checkExists returns an error if no node has stored data in the directory.
func (d *Dir) checkExists() error {
	err := d.loadMembership()
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w; specify the directory that `serve` uses", d.path, ErrNoDirectory)
	}
	return err
}

func (d *Dir) load() error {
	err := d.loadMembership()
	if errors.Is(err, fs.ErrNotExist) {
		d.nodeID = newNodeID()
		err = d.saveMembership(Membership{})
	}
	if err == nil {
		err = d.openRaft()
	}
	if err != nil || d.offline {
		return err
	}
	return d.incrementBootCount()
}

// incrementBootCount increments the boot count in raft.db and in the log. If a crash interrupts it, the next Open
// reuses the same count, which no peer has seen.
func (d *Dir) incrementBootCount() error {
	err := d.stable.update(func(next *raftState) {
		if !next.Opening {
			next.BootCount, next.Opening = next.BootCount+1, true
		}
		d.bootCount = next.BootCount
	})
	if err == nil {
		err = d.fail.do(d.log.path, opWriteLog, func() error { return d.wal.SetBootCount(d.bootCount) })
	}
	if err == nil {
		err = d.stable.update(func(next *raftState) { next.Opening = false })
	}
	return err
}

func (d *Dir) Path() string { return d.path }

// NodeID returns the ID of the node, which is tied to the data directory.
func (d *Dir) NodeID() string { return d.nodeID }

// BootCount returns the number of times the directory has been opened, including this time. Peers use it to detect a
// directory that was rolled back or copied.
func (d *Dir) BootCount() uint64 { return d.bootCount }

// Err returns the error that stopped the store, ErrClosed after Close, or nil.
func (d *Dir) Err() error { return d.fail.check() }

// Close closes the directory and releases its lock. Close raft first. Later uses return ErrClosed,
// which is not fatal. A second Close does nothing.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if errors.Is(d.Err(), ErrClosed) {
		return nil
	}
	d.fail.close()
	err := d.closeRaft()
	// Closing the descriptor releases the lock. The file is left in place, because a second process could otherwise
	// lock a file that is being removed.
	return errors.Join(err, d.lock.Close())
}
