//go:build unix

package testcluster

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// PostgresBinDir returns the directory of initdb and postgres, which Debian keeps out of PATH. It skips the test
// if PostgreSQL is not installed.
func PostgresBinDir(t testing.TB) string {
	t.Helper()
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			return filepath.Dir(path)
		}
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(found) == 0 {
		testenv.Unavailable(t, "PostgreSQL is not installed")
	}
	return filepath.Dir(found[len(found)-1])
}

// PostgresUser returns the credentials to run PostgreSQL with, because it does not run as root. A nil result means
// the current user.
func PostgresUser(t testing.TB) *syscall.Credential {
	t.Helper()
	if os.Getuid() != 0 {
		return nil
	}
	const name = "postgres"
	u, err := user.Lookup(name)
	if err != nil {
		t.Fatalf("cannot run PostgreSQL as root, and user %s (created by the Debian package) does not exist: %v", name, err)
	}
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err1 != nil || err2 != nil {
		t.Fatalf("user %s: %v, %v", name, err1, err2)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}
