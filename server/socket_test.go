package server

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/server/config"
)

// These tests run on a fake clock, because listenUnixSocket probes an existing socket with a short timeout.

// A server may close its listener after the next process has taken over the path.
func TestListenSocket_CloseOldListener_KeepsNewSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "s")
		l, err := listenUnixSocket(path, apiSocketMode)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := listenUnixSocket(path, apiSocketMode); err == nil {
			t.Error("two processes have one socket")
		}
		_ = l.Close()
		next, err := listenUnixSocket(path, apiSocketMode)
		if err != nil {
			t.Fatal(err)
		}
		defer next.Close()
		_ = l.Close()
		if info, err := os.Lstat(path); err != nil || info.Mode() != fs.ModeSocket|apiSocketMode {
			t.Errorf("the next socket: %v, %v", info, err)
		}
	})
}

// If both succeeded, the first would run without its socket and not notice.
func TestListenSocket_ConcurrentStart_ExactlyOneSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 {
			path, opened := filepath.Join(t.TempDir(), "s"), make(chan net.Listener, 2)
			for range 2 {
				go func() {
					l, err := listenUnixSocket(path, apiSocketMode)
					if err != nil {
						l = nil
					}
					opened <- l
				}()
			}
			one, other := <-opened, <-opened
			if (one == nil) == (other == nil) {
				t.Errorf("the socket belongs to %v and %v", one, other)
			}
			for _, l := range []net.Listener{one, other} {
				if l != nil {
					l.Close()
				}
			}
		}
	})
}

func TestAdminSocket_ReplacesStaleSocket_OwnerOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		path := filepath.Join(dir, config.AdminSocketName)
		old, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			t.Fatal(err)
		}
		old.SetUnlinkOnClose(false)
		old.Close()
		l, err := listenUnixSocket(path, adminSocketMode)
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Lstat(path)
		if err != nil || info.Mode() != fs.ModeSocket|adminSocketMode {
			t.Errorf("%v, %v", info, err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
			t.Errorf("left in the data directory: %v, %v", left, err)
		}
	})
}
