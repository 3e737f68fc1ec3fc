//go:build e2e

package e2e_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// nodeUser is the user ID and group ID of a node that does not run as root.
const nodeUser = 61234

func TestRecover_AsRoot_ActsAsNodeUser(t *testing.T) {
	parallel(t)
	if os.Geteuid() != 0 {
		testenv.Unavailable(t, "requires root")
	}
	g := testcluster.Start(t, 3)
	for _, n := range g.Nodes {
		n.Kill()
	}
	source := g.Nodes[0].Dir

	for link, flag := range map[string]string{"lock": "--show", "raft.db.tmp": "--show", "membership.json.tmp": "--yes"} {
		t.Run("link at "+link, func(t *testing.T) {
			const content = "belongs to root"
			dir, target := copyForNodeUser(t, source), filepath.Join(newPublicDir(t), "file")
			_ = os.Remove(filepath.Join(dir, link)) // only the lock file exists
			if err := errors.Join(os.WriteFile(target, []byte(content), 0o660), os.Chmod(target, 0o660),
				os.Symlink(target, filepath.Join(dir, link))); err != nil {
				t.Fatal(err)
			}
			printed, _ := testcluster.RunProgram(t, "recover", flag, "--data-dir", dir)
			if got, err := os.ReadFile(target); string(got) != content || ownerOf(t, target) != [2]uint32{} {
				t.Errorf("root's file has owner %v and %d other bytes (%v):\n%s", ownerOf(t, target), len(got), err, printed)
			}
		})
	}

	// With DynamicUser, systemd links to a state directory whose parent only root can enter.
	t.Run("layout of systemd", func(t *testing.T) {
		dir, lib := copyForNodeUser(t, source), newPublicDir(t)
		if err := errors.Join(os.Mkdir(lib+"/private", 0o700), os.Rename(filepath.Dir(dir), lib+"/private/sidelock"),
			os.Symlink("private/sidelock", lib+"/sidelock")); err != nil {
			t.Fatal(err)
		}
		dir = lib + "/sidelock/data"
		printed, code := testcluster.RunProgram(t, "recover", "--yes", "--data-dir", dir)
		if code != 0 || !strings.Contains(printed, "sidelock/data\n") {
			t.Fatalf("want success and the directory's path, got exit code %d:\n%s", code, printed)
		}
		forEachFile(t, dir, func(path string) {
			if got := ownerOf(t, path); got[0] != nodeUser || got[1] == 0 {
				t.Errorf("%s belongs to %v", path, got)
			}
		})
	})
}

// newPublicDir returns a temporary directory that every user can enter.
func newPublicDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(dir, 0o755), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// copyForNodeUser copies a data directory, and gives the copy and its parent to nodeUser.
func copyForNodeUser(t *testing.T, source string) string {
	t.Helper()
	dir := copyDataDir(t, source)
	forEachFile(t, filepath.Dir(dir), func(path string) {
		if err := os.Lchown(path, nodeUser, nodeUser); err != nil {
			t.Fatal(err)
		}
	})
	return dir
}

func forEachFile(t *testing.T, dir string, visit func(path string)) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		visit(path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// ownerOf returns the user ID and group ID of a file.
func ownerOf(t *testing.T, path string) [2]uint32 {
	t.Helper()
	var st syscall.Stat_t
	if err := syscall.Lstat(path, &st); err != nil {
		t.Fatal(err)
	}
	return [2]uint32{st.Uid, st.Gid}
}
