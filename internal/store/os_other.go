//go:build !unix

package store

import (
	"errors"
	"io/fs"
	"os"
)

var (
	errLocked = errors.New("another process has the lock")
	errNoUnix = errors.New("the sidecar is not supported on this operating system: run it on Linux, " +
		"and use this program as its client")
)

func tryLock(*os.File, bool) error { return errNoUnix }

// Space returns an error: it is not supported on this system.
func Space(string) (free, size int64, err error) { return 0, 0, errNoUnix }

// CheckMap returns an error: it is not supported on this system.
func CheckMap(*os.File) error { return errNoUnix }

func ownerOf(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }
