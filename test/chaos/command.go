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

// Ran holds the exit code and output of a finished command.
type Ran struct {
	Code           int
	Stdout, Stderr string
}

// Command runs a subcommand of the program under test with the node's flags. It is meant for subcommands that accept
// the flags of `serve`. The node need not be running.
func (n *Node) Command(name string, more ...string) Ran {
	n.t.Helper()
	return n.run(slices.Concat([]string{name}, n.serveArgs()[1:], n.args, more))
}

// Run runs the program under test with these arguments only.
func (n *Node) Run(args ...string) Ran {
	n.t.Helper()
	return n.run(args)
}

func (n *Node) run(args []string) Ran {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bootstrapTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.program(), args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(n.log)}
	cmd.SysProcAttr = sysProcAttr()
	err := startProcess(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		n.t.Fatalf("run %v: %v", args, err)
	}
	return Ran{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// Beside runs another program in the background until the test finishes. It returns the path of the file that
// receives the program's output.
func (g *Cluster) Beside(path string, args ...string) (log string) {
	g.t.Helper()
	log = filepath.Join(g.root, filepath.Base(path)+".log")
	p, err := launch(path, log, nil, args)
	if err != nil {
		g.t.Fatalf("start %s: %v", path, err)
	}
	g.t.Cleanup(func() {
		// The process may already have exited.
		_ = p.cmd.Process.Kill()
		<-p.done
	})
	return log
}
