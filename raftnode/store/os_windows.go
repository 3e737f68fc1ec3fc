package store

import (
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

// errLocked is returned by tryLock if another process holds the lock.
var errLocked error = windows.ERROR_LOCK_VIOLATION

// tryLock takes an exclusive or shared lock on f without blocking. The lock is held until f is closed. It covers a byte
// far beyond the end of the file, because other processes cannot read locked bytes, and they need the PID.
func tryLock(f *os.File, shared bool) error {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if !shared {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{Offset: 1 << 30})
}

// openFile is like [os.OpenFile], but the file can be renamed or removed while it is open. It supports only the flags
// that this package and bbolt use.
func openFile(path string, flag int, _ fs.FileMode) (*os.File, error) {
	access, create := uint32(windows.GENERIC_READ), uint32(windows.OPEN_EXISTING)
	if flag&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	if flag&os.O_TRUNC != 0 {
		create = windows.CREATE_ALWAYS
	} else if flag&os.O_CREATE != 0 {
		create = windows.OPEN_ALWAYS
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	name := windows.StringToUTF16Ptr(path)
	h, err := windows.CreateFile(name, access, share, nil, create, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

// syncDir does nothing, so a power failure can undo a rename. That is acceptable only for development (ADR 33).
func syncDir(string) error { return nil }

// DiskSpace returns the free space and the total size, in bytes, of the file system that contains dir.
func DiskSpace(dir string) (free, size int64, err error) {
	var available, total uint64
	if err := windows.GetDiskFreeSpaceEx(windows.StringToUTF16Ptr(dir), &available, &total, nil); err != nil {
		return 0, 0, fmt.Errorf("get free disk space: %w", err)
	}
	return int64(available), int64(total), nil
}

// CheckMmapSupport returns nil, and leaves it to bbolt to report a failure.
func CheckMmapSupport(*os.File) error { return nil }
