//go:build unix && !linux

package store

import "golang.org/x/sys/unix"

// blockBytes returns the unit of the block counts in st.
func blockBytes(st *unix.Statfs_t) int64 { return int64(st.Bsize) }
