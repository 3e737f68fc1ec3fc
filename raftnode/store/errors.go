package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/sidelock/sidelock/internal/errno"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// ErrInUse is returned by Open while another process has the directory open.
var ErrInUse = errors.New("data directory is in use")

// ErrClosed is returned by operations on a data directory after Close.
var ErrClosed = errors.New("data directory is closed")

// ErrMembershipImmutable is returned on an attempt to change the bootstrap promise or the cluster that the node has
// joined.
var ErrMembershipImmutable = errors.New("this node has already committed to a cluster")

// ErrNotDataDir is returned by OpenOffline if there is no data directory at the path.
var ErrNotDataDir = errors.New("not a sidecar data directory")

// ErrMmapUnsupported means that a directory is on a file system that does not support mmap.
var ErrMmapUnsupported = errors.New(
	"its file system does not support mmap, which is typical of shared folders in virtual machines")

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
			"It will rejoin as a new member "+
			"if the other nodes have a quorum, so check that first with `sidelock status` on one of them. "+
			"If they do not, use `sidelock recover` on a node whose data is intact. "+
			"If this is the only node, its locks and leases are lost", where, e.Reason)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// FormatError means that this release does not understand the format of a file. Either another release of sidelock
// wrote the file, or someone edited it by hand.
type FormatError struct {
	File          string
	Reason        string
	WriterVersion string // the release that wrote the file; "" if unknown
	Err           error
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("%s: %s. To fix: run %s, or move the whole data directory away to rejoin as a new member. "+
		peer.QuorumCheckAdvice,
		e.File, e.Reason, appendReleaseVersion("the release of sidelock that wrote it", e.WriterVersion))
}

func (e *FormatError) Unwrap() error { return e.Err }

// appendReleaseVersion returns text followed by the release version in parentheses. If the version is empty, it returns
// text unchanged.
func appendReleaseVersion(text, release string) string {
	if release == "" {
		return text
	}
	return fmt.Sprintf("%s (%q)", text, release)
}

// DiskError means that an operation on a file failed. The node must stop: after a failed fsync, the
// content of the disk is unknown.
type DiskError struct {
	File   string
	IsRead bool // true if the failed operation was a read, false if it was a write
	Err    error
}

func (e *DiskError) Error() string {
	remedy := SuggestFix(e.Err, false)
	if errors.Is(e.Err, ErrMmapUnsupported) {
		return fmt.Sprintf("%s cannot be used: %v. To fix: %s", e.File, e.Err, remedy)
	}
	if e.IsRead {
		return fmt.Sprintf("%s could not be read: %v; the node is stopping. To fix: %s, then restart the node",
			e.File, e.Err, remedy)
	}
	return fmt.Sprintf(
		"%s could not be written: %v; a failed write is never retried, so the node is stopping. "+
			"To fix: %s, then restart the node", e.File, e.Err, remedy)
}

func (e *DiskError) Unwrap() error { return e.Err }

// withSuggestedFix appends advice on how to fix err, if err is a file system error from the data directory dir. It
// returns other errors unchanged, because this package's own errors already include advice.
func withSuggestedFix(dir string, err error) error {
	if !errors.As(err, new(*fs.PathError)) {
		return err
	}
	used, errUsed := exists(filepath.Join(dir, membershipFile))
	return fmt.Errorf("%w. To fix: %s", err, SuggestFix(err, !used && !errors.Is(errUsed, fs.ErrPermission)))
}

// SuggestFix returns advice on how to fix a file system error in the data directory. isNew means that the directory
// contains no data yet. SuggestFix suggests choosing another directory only in that case, so that the operator never
// abandons existing data.
func SuggestFix(err error, isNew bool) string {
	isErrno := func(number syscall.Errno) bool { // bbolt does not wrap errors, so also compare the text
		return errno.Is(err, number) || strings.Contains(err.Error(), number.Error())
	}
	unusable := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR)
	switch {
	case errors.Is(err, ErrMmapUnsupported):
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

// DiskStallError means that a disk operation has not completed within StallTimeout. The node must stop.
type DiskStallError struct {
	File      string
	Operation string // for example "a write to the log"
}

func (e *DiskStallError) Error() string {
	return fmt.Sprintf(
		"%s: %s has not completed after %s: the disk is stalled. "+
			"To fix: check the kernel log and the underlying storage, then restart the node",
		e.File, e.Operation, StallTimeout)
}
