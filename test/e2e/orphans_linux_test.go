//go:build e2e

package e2e_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A sidecar can inherit children that it did not start: orphans, if it is PID 1 in a container, or, as here, the
// children of an entry point script that execs it.
func TestServe_InheritedChildExits_LeavesNoZombie(t *testing.T) {
	parallel(t)
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	dir := filepath.Dir(n.Dir)
	n.Program = filepath.Join(dir, "entrypoint")
	script := "#!/bin/sh\nsleep 600 &\necho $! >" + dir + "/child\nexec " + testcluster.Binary() + ` "$@"` + "\n"
	writeScript(t, n.Program, script)
	n.Start()
	n.AwaitReady()
	line, err := os.ReadFile(dir + "/child")
	if err != nil {
		t.Fatal(err)
	}
	child, err := strconv.Atoi(strings.TrimSpace(string(line)))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(child, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, testenv.Timeout, "the child to leave no zombie", func() error {
		if _, err := os.Stat("/proc/" + strconv.Itoa(child)); !errors.Is(err, fs.ErrNotExist) {
			return errors.New("it is still there")
		}
		return nil
	})
}
