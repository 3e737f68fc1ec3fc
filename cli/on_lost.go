package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/cli/internal/process"
)

// remoteWorkCommands lists programs, such as docker and ssh, that start work in a daemon or on another machine.
// Terminating such a program does not stop that work. Each entry holds the subcommands that start work, or nil if
// every invocation does.
var remoteWorkCommands = map[string][]string{
	"docker": {"run", "exec", "start", "compose"}, "podman": {"run", "exec", "start"}, "nerdctl": {"run", "exec", "start"},
	"docker-compose": {"run", "exec", "up", "start"}, "kubectl": {"exec", "run"}, "ssh": nil,
	"systemctl": {"start", "restart"}, "systemd-run": nil,
}

// startsRemoteWork reports whether command matches an entry in remoteWorkCommands.
func startsRemoteWork(command []string) bool {
	starts, known := remoteWorkCommands[filepath.Base(command[0])]
	return known && (starts == nil || slices.ContainsFunc(command[1:], func(word string) bool {
		return slices.Contains(starts, word)
	}))
}

// warnAboutRemoteWork suggests --on-lost if the command needs it and has none.
func (h *holdRunner) warnAboutRemoteWork() {
	if h.onLostCommand == "" && startsRemoteWork(h.invocation.childArgs) {
		h.progress.print("%s starts work in another process, which keeps running alongside the next holder "+
			"if the %s is lost. Stop that work with --on-lost, such as 'docker rm -f NAME'", h.command.Name(), h.kind)
	}
}

// onLostHook runs the --on-lost command, which stops work that the supervised command has started elsewhere. Its
// methods must be called from a single goroutine.
type onLostHook struct {
	command string // a shell command line; empty if there is no hook
	env     []string
	ttl     time.Duration // limits a run after the death of this process
	output  io.Writer
	printf  func(format string, args ...any)

	done chan struct{} // closed when the command has exited; nil until it is started
	err  error         // set before done is closed
}

// standbyScript runs the hook $1 for at most $2 seconds if its input ends without a line.
const standbyScript = `trap '' HUP INT QUIT TERM PIPE
read -r line && exit
trap - HUP INT QUIT TERM
sleep "$2" &
timer=$!
{ /bin/sh -c "$1" 2>&1; kill $timer; } &
wait $timer && kill -KILL 0`

// startStandby starts a process that runs the command if this process dies before it has called dismiss, as when an
// enclosing supervisor kills it.
func (h *onLostHook) startStandby() (dismiss func(), err error) {
	if h.command == "" {
		return func() {}, nil
	}
	seconds := strconv.Itoa(int(h.ttl.Seconds()))
	cmd := exec.CommandContext(context.Background(), "/bin/sh", "-c", standbyScript, "sh", h.command, seconds)
	cmd.Env = h.env
	cmd.Stdout = h.output
	cmd.SysProcAttr = process.NewSessionAttr()
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return func() {
		_, _ = io.WriteString(input, "\n") // fails only if the process is gone
		go func() { _ = cmd.Wait() }()
	}, nil
}

// start starts the command in the background, unless it has been started already. The command is killed after limit.
func (h *onLostHook) start(limit time.Duration) {
	if h.command == "" || h.done != nil {
		return
	}
	done := make(chan struct{})
	h.done = done
	go func() {
		defer close(done)
		if h.err = h.run(limit); h.err != nil {
			h.printf("--on-lost %v: the work it should stop may still be running, and may overlap with the next holder", h.err)
		}
	}()
}

// forgetFinishedRun lets start run the command again if it has finished. A supervised command that survived an
// earlier signal may have started more work since.
func (h *onLostHook) forgetFinishedRun() {
	select {
	case <-h.done:
		h.done = nil
		h.err = nil
	default:
	}
}

// wait waits for the command to exit. It reports whether the command succeeded or was never started.
func (h *onLostHook) wait() bool {
	if h.done != nil {
		<-h.done
	}
	return h.err == nil
}

// run runs the command. The text of its error follows "--on-lost" in a message.
func (h *onLostHook) run(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	// The supervisor reaps every child of this process, so os/exec may never see the exit code.
	// An outer shell writes it to a pipe instead. SIGPIPE is ignored, because the reader of the output may be gone.
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("could not be started (%w)", err)
	}
	defer r.Close()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", `trap '' PIPE; /bin/sh -c "$1" >&2; echo $?`, "sh", h.command)
	cmd.Env = h.env
	cmd.Stdout = w
	cmd.Stderr = h.output
	cmd.SysProcAttr = process.NewSessionAttr()
	cmd.Cancel = func() error { return process.KillGroup(cmd.Process) }
	cmd.WaitDelay = exitPollInterval
	err = cmd.Start()
	w.Close()
	if err != nil {
		return fmt.Errorf("could not be started (%w)", err)
	}
	text, _ := io.ReadAll(r) // a failed read leaves the exit code unknown, which counts as a failure
	_ = cmd.Wait()
	switch code := strings.TrimSpace(string(text)); {
	case code == "0":
		return nil
	case code != "":
		return fmt.Errorf("failed with exit code %s", code)
	case ctx.Err() != nil:
		return fmt.Errorf("was killed after %s", formatDuration(limit))
	}
	return errors.New("was killed by a signal")
}
