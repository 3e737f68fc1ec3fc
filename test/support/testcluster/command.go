package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// CommandResult holds the exit code and output of a finished command.
type CommandResult struct {
	ExitCode       int
	Stdout, Stderr string
}

// RunWithNodeFlags runs a subcommand of the program under test with the node's flags. It is meant for subcommands that
// accept the flags of `serve`. The node need not be running.
func (n *Node) RunWithNodeFlags(name string, more ...string) CommandResult {
	n.t.Helper()
	return n.runProgram(slices.Concat([]string{name}, n.serveArgs()[1:], n.args, more))
}

// Run runs the program under test with the given arguments, without adding the node's flags.
func (n *Node) Run(args ...string) CommandResult {
	n.t.Helper()
	return n.runProgram(args)
}

// A one-shot command first pings its sidecar, and gives up with unresponsiveMessage after 1.5 s. A busy machine can
// stall either process for that long, so tests try such a command up to maxCommandAttempts times.
const (
	unresponsiveMessage = "is not responding: it is paused"
	maxCommandAttempts  = 5
)

// retryScript stands in for the program, and repeats the one-shot commands. It forwards standard error line by line.
const retryScript = `#!/usr/bin/env bash
case $1 in
elections | force-release | leader | show | status | transfer | value)
  for ((attempt = 1; attempt < %[3]d; attempt++)); do
    { %[1]q "$@" 2>&1 >&3 | while IFS= read -r line; do
      [[ $line != *%[2]q* ]] || exit 1
      printf '%%s\n' "$line" >&2
    done; codes=("${PIPESTATUS[@]}"); } 3>&1
    ((codes[1])) || exit "${codes[0]}"
  done
esac
exec %[1]q "$@"
`

// PathWithSidelock returns a PATH setting for shell commands that call sidelock. Like [Node.Run], that sidelock repeats
// a one-shot command whose sidecar was too slow to respond to the ping.
func PathWithSidelock(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	script := fmt.Appendf(nil, retryScript, Binary(), unresponsiveMessage, maxCommandAttempts)
	syscall.ForkLock.RLock() // a file cannot be executed while a forked child has it open for writing
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(filepath.Join(dir, "sidelock"), script, 0o700); err != nil {
		t.Fatal(err)
	}
	return "PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH")
}

// runProgram repeats a command that finds the node unresponsive, unless the test has paused the node.
func (n *Node) runProgram(args []string) (result CommandResult) {
	n.t.Helper()
	for range maxCommandAttempts {
		result = n.runProgramOnce(args)
		if !n.RunningUnpaused() || !strings.Contains(result.Stderr, unresponsiveMessage) {
			break
		}
	}
	return result
}

func (n *Node) runProgramOnce(args []string) CommandResult {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.programPath(), args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(n.logPath)}
	cmd.SysProcAttr = sysProcAttr()
	err := startProcess(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		n.t.Fatalf("run %v: %v", args, err)
	}
	return CommandResult{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// StartBackgroundProgram runs another program in the background until the test finishes. It returns the path of the
// file that receives the program's output.
func (c *Cluster) StartBackgroundProgram(path string, args ...string) (log string) {
	c.t.Helper()
	log = filepath.Join(c.rootDir, filepath.Base(path)+".log")
	startBackgroundProcess(c.t, path, log, args...)
	return log
}

func startBackgroundProcess(t testing.TB, path, log string, args ...string) *process {
	t.Helper()
	p, err := launchProcess(startProcess, path, log, nil, args)
	if err != nil {
		t.Fatalf("start %s: %v", path, err)
	}
	t.Cleanup(func() {
		// The process may already have exited.
		_ = p.cmd.Process.Kill()
		<-p.done
	})
	return p
}
