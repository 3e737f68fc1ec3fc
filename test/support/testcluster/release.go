package testcluster

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Source is a directory with the sources of one release.
type Source string

// WorkingTree returns the sources of the program under test.
func WorkingTree(t testing.TB) Source {
	t.Helper()
	dir, err := moduleDir()
	if err != nil {
		t.Fatal(err)
	}
	return Source(dir)
}

// Checkout extracts a commit from the Git history into a temporary directory. Only long tests may call it, because the
// other suites must pass outside a Git checkout.
func Checkout(t testing.TB, commit string) Source {
	t.Helper()
	archive, source := filepath.Join(t.TempDir(), "source.tar"), Source(t.TempDir())
	WorkingTree(t).Run(t, nil, "git", "archive", "--output", archive, commit)
	source.Run(t, nil, "tar", "-xf", archive)
	return source
}

// Run runs a command in the directory, with additional environment variables, and returns its output. It fails the test
// if the command fails.
func (s Source) Run(t testing.TB, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = string(s)
	cmd.Env = append(BuildEnv(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// Build builds the program for [Node.Program] and returns its path. extraFiles maps relative paths to the content of Go
// files that are added for this build only, so that a test can change a variable for which there is no flag.
func (s Source) Build(t testing.TB, extraFiles map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	write := func(content []byte) string {
		f, err := os.CreateTemp(dir, "overlay-")
		if err == nil {
			_, err = f.Write(content)
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		return f.Name()
	}
	replace := map[string]string{}
	for path, content := range extraFiles {
		replace[path] = write([]byte(content))
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "sidelock")
	s.Run(t, nil, "go", "build", "-buildvcs=false", "-tags", buildSetting("-tags"), "-overlay", write(overlay), "-o", program, ".")
	return program
}
