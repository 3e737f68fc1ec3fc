package testcluster

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// logTailLines is the number of log lines that are printed per node when a test fails.
const logTailLines = 60

// Node is one sidelock node with its addresses, data directory and process, which may be running, paused or dead. Its
// methods may be called concurrently, but only one goroutine at a time may start, signal or stop the process.
type Node struct {
	Name string
	API  string // host:port
	Peer string // host:port
	Dir  string // data directory

	Program string   // binary for the next Start; "" means the program under test
	Env     []string // additional environment variables

	t       testing.TB
	proxy   *proxy // listens on Peer for the node; may be nil
	args    []string
	logPath string // path of the file that receives process output

	streamTimeout time.Duration // for opening a stream; 0 means requestTimeout

	startCommand func(*exec.Cmd) error // nil means startProcess

	mu      sync.Mutex
	process *process // most recent process; nil before the first Start
	paused  bool
}

// process is one run of the program.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has exited
	err  error         // result of cmd.Wait; valid once done is closed
}

// Start starts the node's process without waiting for it to be ready. The extra arguments override the node's own.
func (n *Node) Start(extra ...string) {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("%s is already running", n.Name)
	}
	if n.proxy != nil {
		n.proxy.listen(n.t)
	}
	start := n.startCommand
	if start == nil {
		start = startProcess
	}
	p, err := launchProcess(start, n.programPath(), n.logPath, n.Env, slices.Concat(n.serveArgs(), n.args, extra))
	if err != nil {
		n.t.Fatalf("start %s: %v", n.Name, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.process = p
	n.paused = false
}

// LogTo redirects the output of the node's future processes to an existing file or pipe.
func (n *Node) LogTo(path string) { n.logPath = path }

// serveArgs returns the serve subcommand with the flags for the node's name, data directory and addresses.
func (n *Node) serveArgs() []string {
	args := []string{"serve", "--node", n.Name, "--data-dir", n.Dir, "--api-addr", n.API}
	if n.proxy != nil {
		return append(args, "--peer-addr", n.proxy.target, "--peer-advertise", n.Peer)
	}
	return append(args, "--peer-addr", n.Peer)
}

func (n *Node) programPath() string {
	if n.Program == "" {
		return binaryPath
	}
	return n.Program
}

// DefaultClusterState is an entry for [Node.Env]. Without it, nodes run with --cluster-state new, and need no init.
const DefaultClusterState = "SIDELOCK_CLUSTER_STATE="

func launchProcess(start func(*exec.Cmd) error, path, log string, env, args []string) (*process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	p := &process{cmd: exec.Command(path, args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(log), "SIDELOCK_CLUSTER_STATE=new"}, env...)
	p.cmd.SysProcAttr = sysProcAttr()
	if err := start(p.cmd); err != nil {
		return nil, err
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// lastProcess returns the most recently started process, or nil if there is none.
func (n *Node) lastProcess() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

// Running reports whether the process is alive, even if it is paused.
func (n *Node) Running() bool {
	p := n.lastProcess()
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// RunningUnpaused reports whether the process is running and not paused.
func (n *Node) RunningUnpaused() bool {
	n.mu.Lock()
	paused := n.paused
	n.mu.Unlock()
	return !paused && n.Running()
}

// Signal sends a signal to the process.
func (n *Node) Signal(s syscall.Signal) {
	n.t.Helper()
	p := n.lastProcess()
	if p == nil {
		n.t.Fatalf("%s was never started", n.Name)
	}
	if err := p.cmd.Process.Signal(s); err != nil {
		n.t.Fatalf("send signal %s to %s: %v", s, n.Name, err)
	}
}

// Kill sends SIGKILL and waits for the process to exit. If the node has a proxy, Kill also closes the proxy's listener,
// so that connections to the peer address are refused.
func (n *Node) Kill() {
	n.t.Helper()
	n.Signal(syscall.SIGKILL)
	<-n.lastProcess().done
	if n.proxy != nil {
		n.proxy.closeListener()
	}
}

// Terminate sends SIGTERM to start a graceful shutdown. It does not wait for the process to exit.
func (n *Node) Terminate() {
	n.t.Helper()
	n.Signal(syscall.SIGTERM)
}

// Wait waits for the process to exit and returns its exit code.
func (n *Node) Wait() int {
	n.t.Helper()
	p := n.lastProcess()
	select {
	case <-p.done:
	case <-time.After(testenv.Timeout):
		n.t.Fatalf("%s is still running after %s", n.Name, testenv.Timeout)
	}
	return p.cmd.ProcessState.ExitCode()
}

// Log returns the output of all processes of the node.
func (n *Node) Log() string {
	n.t.Helper()
	b, err := os.ReadFile(n.logPath)
	if err != nil {
		n.t.Fatal(err)
	}
	return string(b)
}

// cleanup kills the node's process when the test finishes.
func (n *Node) cleanup() {
	p := n.lastProcess()
	if p == nil {
		return
	}
	// The process may already have exited.
	_ = p.cmd.Process.Kill()
	<-p.done
}

func (n *Node) printLogTail() {
	if n.lastProcess() != nil {
		n.t.Logf("last log lines of %s (%s):\n%s", n.Name, n.API, lastLines(n.Log(), logTailLines))
	}
}

func lastLines(s string, lines int) string {
	split := bytes.Split(bytes.TrimRight([]byte(s), "\n"), []byte("\n"))
	var b strings.Builder
	for _, l := range split[max(0, len(split)-lines):] {
		fmt.Fprintf(&b, "\t%s\n", l)
	}
	return b.String()
}
