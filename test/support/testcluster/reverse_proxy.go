package testcluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// StartReverseProxy runs a program until the test finishes. It appends the path of a file with the configuration to args.
func StartReverseProxy(t *testing.T, config, program string, args ...string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		program = "/usr/sbin/" + program // Debian has this directory only in root's PATH
	}
	testenv.Require(t, program)
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, append(args, file)...)
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
}
