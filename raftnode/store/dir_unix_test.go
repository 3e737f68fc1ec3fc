//go:build unix

package store

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOpen_CreatesOwnerOnlyDirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "data")
	mustOpen(t, path)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o700 {
		t.Fatalf("%v %v", info.Mode(), err)
	}
}
