package chaos

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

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

func (n *Node) runProgram(args []string) CommandResult {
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
	p, err := launchProcess(path, log, nil, args)
	if err != nil {
		c.t.Fatalf("start %s: %v", path, err)
	}
	c.t.Cleanup(func() {
		// The process may already have exited.
		_ = p.cmd.Process.Kill()
		<-p.done
	})
	return log
}
