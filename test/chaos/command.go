package chaos

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Ran is the result of a command.
type Ran struct {
	Code           int
	Stdout, Stderr string
}

// Command runs a command of the program under test with the settings of the node. It is for
// commands that take the flags of `serve`. The node may be running or not.
func (n *Node) Command(name string, more ...string) Ran {
	n.t.Helper()
	return n.run(slices.Concat([]string{name}, n.place()[1:], n.args, more))
}

// Run runs the program under test with these arguments only.
func (n *Node) Run(args ...string) Ran {
	n.t.Helper()
	return n.run(args)
}

func (n *Node) run(args []string) Ran {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), formWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.program(), args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(n.log)}
	cmd.SysProcAttr = attributes()
	err := startProcess(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if _, ended := errors.AsType[*exec.ExitError](err); err != nil && !ended {
		n.t.Fatalf("run %v: %v", args, err)
	}
	return Ran{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// Beside runs another program until the test ends, and returns the file with its output.
func (g *Group) Beside(path string, args ...string) (log string) {
	g.t.Helper()
	log = filepath.Join(g.root, filepath.Base(path)+".log")
	p, err := launch(path, log, nil, args)
	if err != nil {
		g.t.Fatalf("start %s: %v", path, err)
	}
	g.t.Cleanup(func() {
		// The process may have ended already, which is no error.
		_ = p.cmd.Process.Kill()
		<-p.done
	})
	return log
}
