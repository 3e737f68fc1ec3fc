//go:build unix

package store

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// errLocked is returned by tryLock if another process holds the lock.
var errLocked error = unix.EWOULDBLOCK

// tryLock takes an exclusive or shared lock on f without blocking. The lock is held until f is closed.
func tryLock(f *os.File, shared bool) error {
	how := unix.LOCK_EX
	if shared {
		how = unix.LOCK_SH
	}
	return unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
}

// openFile opens a file that may be renamed or removed while it is open.
func openFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	return os.OpenFile(path, flag, mode)
}

// syncDir makes the entries of a directory durable.
func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// DiskSpace returns the free space and the total size, in bytes, of the file system that contains dir.
func DiskSpace(dir string) (free, size int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("get free disk space: %w", err)
	}
	return int64(st.Bavail) * blockBytes(&st), int64(st.Blocks) * blockBytes(&st), nil
}

// CheckMmapSupport returns [ErrMmapUnsupported] if the file system of f does not support mmap, which raft.db needs.
func CheckMmapSupport(f *os.File) error {
	m, err := unix.Mmap(int(f.Fd()), 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("%w (mmap: %w)", ErrMmapUnsupported, err)
	}
	return unix.Munmap(m)
}
