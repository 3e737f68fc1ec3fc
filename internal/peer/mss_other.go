//go:build !linux

package peer

import "syscall"

func limitTCPSegmentSize(_, _ string, _ syscall.RawConn) error { return nil }
