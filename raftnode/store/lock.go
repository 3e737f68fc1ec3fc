package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const lockFile = "lock"

// lock locks the directory for this process. The kernel releases the lock when the process exits for any reason,
// so a leftover lock file is harmless.
func (d *Dir) lock() (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(d.path, lockFile), os.O_RDWR|os.O_CREATE, privateFileMode)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	inUse, holder, err := tryLockOrReadPID(f, false)
	switch {
	case inUse && d.offline:
		err = fmt.Errorf("%s: %w by another process (PID %d). To fix: stop the sidecar that is using it",
			d.absPath, ErrInUse, holder)
	case inUse:
		err = fmt.Errorf("%s: %w: a sidecar already runs here (PID %d). If `sidelock status` is healthy, do nothing. "+
			"To run a second sidecar, give it its own --data-dir", d.absPath, ErrInUse, holder)
	}
	if err == nil {
		err = writePID(f)
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// tryLockOrReadPID tries to take an exclusive or shared lock on f. The lock is held until f is closed. If another
// process holds the lock, tryLockOrReadPID returns true and the PID of that process, or 0 if the PID is unknown.
func tryLockOrReadPID(f *os.File, shared bool) (inUse bool, holder int, err error) {
	switch err := tryLock(f, shared); {
	case errors.Is(err, errLocked):
		content, _ := io.ReadAll(io.LimitReader(f, 32))
		holder, _ = strconv.Atoi(strings.TrimSpace(string(content))) // briefly empty while the holder writes it
		return true, holder, nil
	case err != nil:
		return false, 0, fmt.Errorf("lock %s (does its file system support flock?): %w", f.Name(), err)
	}
	return false, 0, nil
}

// CheckNotDeleted returns an error if the directory is no longer at its path because it was deleted or replaced. The
// open files still work, but their content is lost when this process exits.
func (d *Dir) CheckNotDeleted() error {
	opened, err := d.dirLock.Stat()
	if err != nil {
		return nil // the directory is closed
	}
	if onDisk, err := os.Stat(d.dirLock.Name()); err == nil && os.SameFile(opened, onDisk) || err != nil &&
		!errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf(
		"the data directory %s was deleted or replaced, so this node's state will be lost when it exits. "+
			"If there are two other healthy voters, this node can exit and rejoin as a new member. "+
			"Otherwise, the cluster can lose all locks", d.path)
}

// writePID writes the PID of this process to the lock file, so that another process that finds the directory locked
// can report who holds it.
func writePID(f *os.File) error {
	if err := f.Truncate(0); err != nil {
		return fmt.Errorf("write PID to lock file: %w", err)
	}
	_, err := f.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0)
	return err
}
