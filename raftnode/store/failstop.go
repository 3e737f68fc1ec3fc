package store

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/wal"
)

// StallTimeout is how long one disk operation may take before the disk is considered stalled and the process exits.
// The Raft transport stops sending requests much earlier, so that another node can become the leader.
const StallTimeout = 30 * time.Second

// failStop stops the store permanently at the first disk error. After that error, all writes to the data
// directory fail with it, and the process is expected to exit. This is the "Hung disk" workaround.
type failStop struct {
	onFatal    func(error)
	reportOnce sync.Once

	mu  sync.Mutex
	err error // nil while the directory can be used
}

// reportFatal stops the store with err, calls Options.Fatal and returns err. If the store has already failed or been
// closed, it returns the earlier error or ErrClosed. Raft may panic on the result, so concurrent callers also wait until
// Fatal has explained the failure.
func (f *failStop) reportFatal(err error) error {
	f.mu.Lock()
	if f.err == nil {
		f.err = err
	}
	first := f.err
	f.mu.Unlock()
	if !errors.Is(first, ErrClosed) {
		f.reportOnce.Do(func() { f.onFatal(first) })
	}
	return first
}

// stopError returns the error that stopped the store, ErrClosed after Close, or nil.
func (f *failStop) stopError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

func (f *failStop) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = ErrClosed
}

// diskOp describes a kind of disk operation.
type diskOp struct {
	description string // for example "a write to the log"
	isRead      bool
}

// runDiskOp runs one disk operation and stops the store if the operation fails or takes longer than StallTimeout. The
// timeout is needed because the kernel returns no error while it waits for lost storage.
func (f *failStop) runDiskOp(file string, op diskOp, operation func() error) error {
	if err := f.stopError(); err != nil {
		return err
	}
	return f.runUnlessClosed(file, op, operation)
}

// runUnlessClosed is like runDiskOp, but also runs the operation after an earlier one has failed.
func (f *failStop) runUnlessClosed(file string, op diskOp, operation func() error) error {
	if errors.Is(f.stopError(), ErrClosed) {
		return ErrClosed
	}
	done := make(chan struct{})
	// Start the stall detection only if the operation outlasts one tick, so that fast operations do not need a
	// goroutine.
	slow := time.AfterFunc(stallTickInterval, func() {
		if waitForStall(done, time.Tick(stallTickInterval)) {
			// The stalled operation may never return, so report the error from here.
			_ = f.reportFatal(&DiskStallError{File: file, Operation: op.description})
		}
	})
	err := operation()
	slow.Stop()
	close(done)
	if err != nil {
		return f.reportFatal(wrapDiskError(file, op.isRead, err))
	}
	return nil
}

// ticksPerStallTimeout is the number of ticks into which StallTimeout is divided. Counting ticks, rather than elapsed
// time, keeps a suspended process from mistaking the pause for a stalled disk. However long the pause lasts, only one
// tick fires afterward.
const ticksPerStallTimeout = 10

const stallTickInterval = StallTimeout / ticksPerStallTimeout

// waitForStall reports whether a disk operation has stalled. It returns false as soon as done is closed, and true
// if ticksPerStallTimeout-1 ticks arrive first. The caller has already waited for the first tick.
func waitForStall(done <-chan struct{}, tick <-chan time.Time) bool {
	for range ticksPerStallTimeout - 1 {
		select {
		case <-done:
			return false
		case <-tick:
		}
	}
	return true
}

// wrapDiskError converts the error from a disk operation to one of this package's errors, which tell the operator how
// to fix the problem. file is the path of the file or of the log directory.
func wrapDiskError(file string, read bool, err error) error {
	corrupt, ok := errors.AsType[*wal.CorruptError](err)
	switch {
	case !ok:
		return &DiskError{File: file, IsRead: read, Err: err}
	case errors.Is(err, wal.ErrUnsupportedFormat):
		return &FormatError{File: filepath.Join(file, corrupt.File), Reason: corrupt.Err.Error(), Err: err}
	}
	return &CorruptError{
		File:   filepath.Join(file, corrupt.File),
		Index:  corrupt.Index,
		Reason: corrupt.Err.Error(),
		Err:    err,
	}
}
