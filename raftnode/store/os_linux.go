package store

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// syncData makes the content and the length of a file durable, but not its timestamps. This saves
// writes to the journal of the file system.
func syncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// blockBytes returns the unit of the block counts in st. Bsize is only the preferred size of a transfer, which is 256
// times as much on virtiofs.
func blockBytes(st *unix.Statfs_t) int64 { return int64(st.Frsize) }
