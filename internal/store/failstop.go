package store

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/store/wal"
)

// failStop disables a directory permanently: after the first fatal error, nothing more is read or written.
type failStop struct {
	fatal func(error)

	mu  sync.Mutex
	err error // nil while the directory can be used
}

// report records the first fatal error, calls Fatal once, and returns the recorded error. After
// Close it only returns ErrClosed.
func (f *failStop) report(err error) error {
	f.mu.Lock()
	first := f.err
	if first == nil {
		f.err = err
	}
	f.mu.Unlock()
	if first != nil {
		return first
	}
	f.fatal(err)
	return err
}

// check returns the error that stopped the store, ErrClosed after Close, or nil.
func (f *failStop) check() error {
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
	read        bool
}

// do runs one disk operation and stops the store if the operation fails or takes longer than StallTimeout. The
// timeout is needed because the kernel returns no error while it waits for lost storage.
func (f *failStop) do(file string, op diskOp, operation func() error) error {
	if err := f.check(); err != nil {
		return err
	}
	done := make(chan struct{})
	// Most operations finish before the first tick and need no goroutine.
	slow := time.AfterFunc(stallTickInterval, func() {
		if waitForStall(done, time.Tick(stallTickInterval)) {
			// Later disk operations return this error. The stalled one may never return.
			_ = f.report(&StallError{File: file, What: op.description})
		}
	})
	err := operation()
	slow.Stop()
	close(done)
	if err != nil {
		return f.report(fileError(file, op.read, err))
	}
	return nil
}

// stallTicks is the number of ticks in StallTimeout. Counting ticks tolerates a process or machine that is suspended
// during a write, because only one tick fires when it resumes.
const stallTicks = 10

const stallTickInterval = StallTimeout / stallTicks

// waitForStall waits for a disk operation to finish. It returns true if the remaining stallTicks pass first.
func waitForStall(done <-chan struct{}, tick <-chan time.Time) bool {
	for range stallTicks - 1 {
		select {
		case <-done:
			return false
		case <-tick:
		}
	}
	return true
}

// fileError converts the error from a disk operation to one of this package's errors, which include a remedy. file is
// the path of the file or of the log directory.
func fileError(file string, read bool, err error) error {
	corrupt, ok := errors.AsType[*wal.CorruptError](err)
	switch {
	case !ok:
		return &DiskError{File: file, Read: read, Err: err}
	case errors.Is(err, wal.ErrFormat):
		return &FormatError{File: filepath.Join(file, corrupt.File), Reason: corrupt.Err.Error(), Err: err}
	}
	return &CorruptError{File: filepath.Join(file, corrupt.File), Index: corrupt.Index, Reason: corrupt.Err.Error(), Err: err}
}
