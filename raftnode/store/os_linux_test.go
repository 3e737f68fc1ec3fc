package store

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlockBytes_LargeTransferSize_IsFragmentSize(t *testing.T) {
	if got := blockBytes(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}); got != 4096 {
		t.Errorf("got %d, want 4096", got)
	}
}
