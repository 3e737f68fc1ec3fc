package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
)

// Environment variables passed to a command that runs under a lock or leadership. FENCING_TOKEN has no SIDELOCK_
// prefix because the command sends it to the system that the lock protects.
const (
	fencingTokenEnvVar = "FENCING_TOKEN"
	lockEnvVar         = "SIDELOCK_LOCK"
	electionEnvVar     = "SIDELOCK_ELECTION"
)

// resolvedCommand is a command line whose executable has been found.
type resolvedCommand struct {
	path string
	args []string // includes the command name
}

func (p resolvedCommand) name() string { return filepath.Base(p.args[0]) }

// resolveCommand looks up the executable, so that a bad command fails before waiting for the lock. Its errors carry
// the exit codes that shells use.
func resolveCommand(args []string) (resolvedCommand, error) {
	path, err := exec.LookPath(args[0])
	if err != nil {
		return resolvedCommand{}, execError(args[0], err)
	}
	return resolvedCommand{path, args}, nil
}

// execError returns an error that explains why the named command cannot be run.
func execError(name string, err error) error {
	missing := errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist)
	code, text := ExitCommandNotFound, ""
	switch {
	case missing && envAssignmentPattern.MatchString(name):
		text = fmt.Sprintf("command %q not found; to set a variable, use: -- env %s …", name, name)
	case missing && strings.ContainsAny(name, " ;|&$<>"):
		text = fmt.Sprintf("command %q not found; to run a shell command line, use: -- sh -c %q", name, name)
	case errors.Is(err, exec.ErrNotFound):
		text = fmt.Sprintf("command %q not found in $PATH", name)
	case missing:
		text = fmt.Sprintf("%q does not exist, or the interpreter in its shebang line is missing", name)
	case errors.Is(err, exec.ErrDot):
		text = fmt.Sprintf("%q is in the current directory; to run it, use ./%s", name, name)
	case errors.Is(err, fs.ErrPermission):
		code, text = ExitNotExecutable, fmt.Sprintf("no permission to execute %q; if it is a script, run chmod +x", name)
	case errors.Is(err, syscall.ENOEXEC):
		code, text = ExitNotExecutable, fmt.Sprintf(
			"%q is neither a script nor an executable for this machine's architecture, %s", name, runtime.GOARCH)
	default:
		code, text = ExitNotExecutable, fmt.Sprintf("failed to run %q: %v", name, err)
	}
	return &exitError{code: code, message: text}
}

// envAssignmentPattern matches the shell syntax that sets a variable for one command.
var envAssignmentPattern = regexp.MustCompile(`^[A-Za-z_]\w*=`)

// asShellScript returns a command that runs p with /bin/sh. It is used for scripts without a shebang line, which the
// kernel will not execute. ok is false if the file is not text.
func (p resolvedCommand) asShellScript() (shell resolvedCommand, ok bool) {
	file, err := os.Open(p.path)
	if err != nil {
		return resolvedCommand{}, false
	}
	defer file.Close()
	head := make([]byte, 512)
	n, _ := file.Read(head) // an empty script does nothing
	return resolvedCommand{"/bin/sh", append([]string{"sh", p.path}, p.args[1:]...)}, bytes.IndexByte(head[:n], 0) < 0
}

// childProcess is a running command. It leads its own process group on systems that have them. It must be signaled
// from only one goroutine.
type childProcess struct {
	cmd  *exec.Cmd
	pgid int // process group ID, equal to the command's PID
	// preexisting holds the start times, by PID, of processes that must not be mistaken for the command's.
	preexisting map[int]string
	// exited receives one value when the command itself exits. Its descendants may still be running.
	exited            chan exitStatus
	suspendedBySignal chan syscall.Signal // signaled each time job control stops the command
	// currentStop is 0 while the command runs. While the command is stopped, currentStop is the number of stops so far,
	// which distinguishes one stop from the next.
	currentStop atomic.Uint64

	sendSignal   func(pid int, s syscall.Signal) error // syscall.Kill, except in tests
	signalDenied bool                                  // signaling the command or a descendant failed with EPERM
}

// startChild starts the command. A script without a shebang line runs under /bin/sh, as it would with flock(1) or in
// a shell.
func startChild(p resolvedCommand, env []string, c *invocation) (*childProcess, error) {
	ch, err := startProcess(p.withSystemdPIDs(env), env, c)
	if errors.Is(err, syscall.ENOEXEC) {
		if shell, ok := p.asShellScript(); ok {
			ch, err = startProcess(shell, env, c)
		}
	}
	if err != nil {
		return nil, execError(p.args[0], err)
	}
	return ch, nil
}

// withSystemdPIDs wraps p so that the command can use the sockets and the watchdog that systemd set up for this
// process. It returns p unchanged if there are none.
//
// A process uses them only if LISTEN_PID or WATCHDOG_PID holds its own PID (see sd_listen_fds(3) and
// sd_watchdog_enabled(3)). The command's PID is not known before it starts. The wrapper is therefore a shell that
// sets the variables to its own PID and then execs the command, which keeps that PID.
func (p resolvedCommand) withSystemdPIDs(env []string) resolvedCommand {
	script := ""
	for _, name := range []string{"LISTEN_PID", "WATCHDOG_PID"} {
		if slices.Contains(env, name+"="+strconv.Itoa(os.Getpid())) {
			script += "export " + name + "=$$; "
		}
	}
	if script == "" {
		return p
	}
	script += `unset LISTEN_PIDFDID; exec "$0" "$@"` // this optional variable identifies the old process
	return resolvedCommand{"/bin/sh", append([]string{"sh", "-c", script, p.path}, p.args[1:]...)}
}

// startProcess starts p, along with a goroutine that waits for it and sends its exit status on the exited
// channel.
func startProcess(p resolvedCommand, env []string, c *invocation) (*childProcess, error) {
	ch := &childProcess{exited: make(chan exitStatus, 1), suspendedBySignal: make(chan syscall.Signal, 1)}
	ch.initProcessTracking()
	ch.cmd = &exec.Cmd{Path: p.path, Args: p.args, Env: env, Stdout: c.stdout, Stderr: c.stderr,
		SysProcAttr: childSysProcAttr()}
	if c.stdin != nil {
		ch.cmd.Stdin = c.stdin
	}
	started := make(chan error)
	go func() {
		// Linux kills a child when the *thread* that started it exits, so keep this thread alive while the child
		// runs.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := ch.cmd.Start()
		if err == nil {
			ch.pgid = ch.cmd.Process.Pid
		}
		started <- err
		if err == nil {
			ch.exited <- ch.wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return ch, nil
}

// exitStatus describes how a command exited.
type exitStatus struct {
	code   int    // the command's exit code, or 128 plus the signal number
	signal string // name of the fatal signal; empty after a normal exit
}

// describe returns a phrase that follows the command's name in a message, such as "exited with code 1".
func (e exitStatus) describe() string {
	if e.signal != "" {
		return "was terminated by " + e.signal
	}
	return fmt.Sprintf("exited with code %d", e.code)
}
