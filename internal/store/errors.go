package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrInUse is returned by Open while another process has the directory open.
var ErrInUse = errors.New("data directory is in use")

var ErrClosed = errors.New("data directory is closed")

// ErrMembershipFixed is returned on an attempt to change the bootstrap promise or the cluster that the node has
// joined.
var ErrMembershipFixed = errors.New("membership is already decided and cannot be changed")

// ErrNoDirectory is returned by OpenOffline if there is no data directory at the path.
var ErrNoDirectory = errors.New("not a sidecar data directory")

// ErrNoMap means that a directory is on a file system that does not support mmap.
var ErrNoMap = errors.New("its file system does not support mmap, which is typical of shared folders in virtual machines")

// CorruptError means that a file does not contain what was written to it. The node must stop, or it could apply a
// wrong entry or replicate it to others.
type CorruptError struct {
	File   string // path of the corrupt file
	Index  uint64 // index of the corrupt entry; 0 if the error is not about an entry
	Reason string
	Err    error // cause, may be nil
}

func (e *CorruptError) Error() string {
	where := e.File
	if e.Index != 0 {
		where = fmt.Sprintf("%s, entry %d", e.File, e.Index)
	}
	return fmt.Sprintf(
		"%s: %s; this node's data cannot be trusted. To fix: stop the node, "+
			"move its whole data directory away and restart it. "+
			"It will rejoin as a new member, and the other nodes keep running as long as they have a quorum. If they do not, "+
			"see `sidelock recover` on a node whose data is intact "+
			"(a single-node cluster loses its locks and leases)", where, e.Reason)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// FormatError means that another release of sidelock wrote a file, or that it was edited by hand.
type FormatError struct {
	File    string
	Reason  string
	Release string // the release that wrote the file; "" if unknown
	Err     error
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("%s: %s; run %s, or move the whole data directory away to rejoin as a new member",
		e.File, e.Reason, withRelease("the release of sidelock that wrote it", e.Release))
}

func (e *FormatError) Unwrap() error { return e.Err }

// withRelease appends the release to what, if the release is known.
func withRelease(what, release string) string {
	if release == "" {
		return what
	}
	return fmt.Sprintf("%s (%q)", what, release)
}

// DiskError means that an operation on a file failed. The node must stop: after a failed fsync, the
// content of the disk is unknown.
type DiskError struct {
	File string
	Read bool // a read failed, not a write
	Err  error
}

func (e *DiskError) Error() string {
	remedy := Remedy(e.Err, false)
	if errors.Is(e.Err, ErrNoMap) {
		return fmt.Sprintf("%s cannot be used: %v; %s", e.File, e.Err, remedy)
	}
	if e.Read {
		return fmt.Sprintf("%s could not be read: %v; the node is stopping: %s, then restart it", e.File, e.Err, remedy)
	}
	return fmt.Sprintf(
		"%s could not be written: %v; a failed write is never retried, so the node is stopping: %s, then restart it",
		e.File, e.Err, remedy)
}

func (e *DiskError) Unwrap() error { return e.Err }

// addRemedy appends a remedy for the data directory dir to a file system error. The other errors of this package
// already include one.
func addRemedy(dir string, err error) error {
	if !errors.As(err, new(*fs.PathError)) {
		return err
	}
	used, errUsed := exists(filepath.Join(dir, membershipFile))
	return fmt.Errorf("%w; %s", err, Remedy(err, !used && !errors.Is(errUsed, fs.ErrPermission)))
}

// Remedy returns advice for fixing a file system error. It suggests another location for an inaccessible data
// directory only if that directory is new, because existing data must not be abandoned.
func Remedy(err error, isNew bool) string {
	isErrno := func(errno syscall.Errno) bool { // bbolt returns only the text
		return errors.Is(err, errno) || strings.Contains(err.Error(), errno.Error())
	}
	unusable := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR)
	switch {
	case errors.Is(err, ErrNoMap):
		return "choose a directory on a local disk with --data-dir"
	case isErrno(syscall.ENOSPC), isErrno(syscall.EDQUOT):
		return "free up disk space"
	case isErrno(syscall.EFBIG):
		return "raise the file size limit (ulimit -f)"
	case isNew && (unusable || isErrno(syscall.EROFS)): // a container image may be read-only
		return "create the directory for the sidecar's user, or choose another with --data-dir"
	case isErrno(syscall.EROFS):
		return "mount the file system writable"
	case unusable:
		return "run this as the user that the sidecar runs as"
	}
	return "check the disk (space, health, permissions)"
}

type StallError struct {
	File string
	What string
}

func (e *StallError) Error() string {
	return fmt.Sprintf(
		"%s: %s has not completed after %s: the disk is stalled; check the kernel log and the underlying storage, "+
			"then restart the node", e.File, e.What, StallTimeout)
}
