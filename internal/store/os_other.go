//go:build !unix

package store

import (
	"errors"
	"os"
)

var (
	errLocked        = errors.New("another process has the lock")
	errUnsupportedOS = errors.New("the sidecar is not supported on this operating system. " +
		"To fix: run the sidecar on Linux, and use this program only as its client")
)

func tryLock(*os.File, bool) error { return errUnsupportedOS }

// DiskSpace always returns an error, because the sidecar does not support this operating system.
func DiskSpace(string) (free, size int64, err error) { return 0, 0, errUnsupportedOS }

// CheckMmapSupport always returns an error, because the sidecar does not support this operating system.
func CheckMmapSupport(*os.File) error { return errUnsupportedOS }
