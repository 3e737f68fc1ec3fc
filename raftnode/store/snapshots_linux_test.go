package store

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// mountNamespaceEnv is set in a child process that has its own mount namespace.
const mountNamespaceEnv = "STORE_TEST_MOUNT_NAMESPACE"

// pinDirectory keeps dir from being removed, but not from being emptied or renamed, as an open file does on NFS.
func pinDirectory(t *testing.T, dir string) (unpin func()) {
	t.Helper()
	mountPoint := filepath.Join(dir, "busy")
	if err := errors.Join(os.Mkdir(mountPoint, 0o700), syscall.Mount("none", mountPoint, "tmpfs", 0, "")); err != nil {
		t.Fatal(err)
	}
	return func() {
		renamed, _ := filepath.Glob(dir + "*/busy")
		if len(renamed) != 1 || syscall.Unmount(renamed[0], 0) != nil {
			t.Fatalf("failed to unmount %v", renamed)
		}
	}
}

func TestSnapshots_RemovalFails_IsRetriedLater(t *testing.T) {
	if os.Getenv(mountNamespaceEnv) == "" {
		if out, err := exec.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
			testenv.Unavailable(t, "cannot create a mount namespace: %v %s", err, out)
		}
		child := exec.Command("unshare", "-rm", os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), mountNamespaceEnv+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	path := t.TempDir()
	bootstrapDir(t, path, 30)
	d, rec := mustOpen(t, path)
	s := mustSnapshotStore(t, d)
	wantDirectories := func(want int) {
		t.Helper()
		if got, err := os.ReadDir(filepath.Join(path, snapshotsDir)); err != nil || len(got) != want || len(rec.errs) != 0 {
			t.Fatalf("got %v, error %v and fatal errors %v; want %d directories", got, err, rec.errs, want)
		}
	}
	pinned := mustWriteSnapshot(t, s, 1, "state")
	unpin := pinDirectory(t, filepath.Join(path, snapshotsDir, pinned))
	var newest string
	for index := uint64(2); index <= 5; index++ {
		newest = mustWriteSnapshot(t, s, index, "state")
	}
	if _, _, err := s.Open(pinned); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("opening the half-removed snapshot: got %v, want ErrNotExist", err)
	}
	wantDirectories(RetainedSnapshots + 1)

	mustClose(t, d)
	d, rec = mustOpen(t, path)
	s = mustSnapshotStore(t, d)
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].ID != newest {
		t.Fatalf("after a restart: got %v, %v; want snapshot %s", list, err, newest)
	}

	unpin()
	mustWriteSnapshot(t, s, 6, "state")
	wantDirectories(RetainedSnapshots)

	unpin = pinDirectory(t, filepath.Join(path, snapshotsDir, newest))
	mustWriteSnapshot(t, s, 7, "state")
	unpin()
	mustSnapshotStore(t, d) // a start also removes it
	wantDirectories(RetainedSnapshots)
}
