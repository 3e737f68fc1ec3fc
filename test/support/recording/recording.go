// Package recording manages what released builds have left for the compatibility tests: data directories, backups and
// API conversations. Each kind has a root directory, with one subdirectory for each release.
//
// Released recordings never change. The -update flag writes only the subdirectory "unreleased", and this package's tests
// compare all others with testdata/SHA256SUMS.
package recording

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"
)

const unreleased = "unreleased"

var update = flag.Bool("update", false, "record the working tree in the directories named "+unreleased)

// Update does nothing without the -update flag. With it, Update calls record in a subtest, and passes an empty directory
// for the recordings of the working tree.
func Update(t *testing.T, root string, record func(t *testing.T, dir string)) {
	t.Helper()
	if !*update {
		return
	}
	dir := filepath.Join(root, unreleased)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	t.Run("record", func(t *testing.T) { record(t, dir) })
}

// ForEach calls check in a subtest for each file of each release whose name matches pattern. It fails the test if there
// is no such file.
func ForEach(t *testing.T, root, pattern string, check func(t *testing.T, file string)) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, "*", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("no recordings in %s: %v", root, err)
	}
	for _, file := range files {
		release := filepath.Base(filepath.Dir(file))
		t.Run(release+"/"+filepath.Base(file), func(t *testing.T) { check(t, file) })
	}
}

// Read returns the content of a file, or fails the test.
func Read(t testing.TB, file string) []byte {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// Write creates a file, or fails the test.
func Write(t testing.TB, file string, content []byte) {
	t.Helper()
	if err := os.WriteFile(file, content, 0o644); err != nil {
		t.Fatal(err)
	}
}
