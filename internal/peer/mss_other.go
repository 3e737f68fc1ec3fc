//go:build !linux

package peer

import "syscall"

func limitSegmentSize(_, _ string, _ syscall.RawConn) error { return nil }
