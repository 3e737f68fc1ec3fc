package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/cli/internal/process"
)

// standbyExitTimeout bounds the wait for a dismissed standby, which someone may have stopped.
const standbyExitTimeout = time.Second

// standbyScript reads lines that hold a process group ID, nothing, or "exit". If its input is closed first, it kills the
// group on the last line, and then runs the hook $1 for at most $2 seconds.
//
// It ignores the signals that a service manager may send to all processes of a service. In bash, an inherited TMOUT would
// make read time out.
const standbyScript = `trap '' HUP INT QUIT TERM USR1 USR2 PIPE
unset TMOUT standby_group
while read -r standby_line; do
	[ "$standby_line" = exit ] && exit
	standby_group=$standby_line
done
[ "${standby_group-}" ] && kill -KILL "-$standby_group" || :
[ "$1" ] || exit
trap - HUP INT QUIT TERM USR1 USR2
sleep "$2" &
timer=$!
{ /bin/sh -c "$1" 2>&1; kill $timer; } &
wait $timer && kill -KILL 0`

// WorkCanOutliveProcess reports whether a command's work can continue after this process is killed. If so, the caller of
// [Run] must acquire a grant that expires when its connection closes, instead of being released. c is zero if there is no
// command, and hookCommand is [Hook.Command].
//
// When PID 1 dies, the kernel kills all processes of its namespace, so only remote work remains.
func WorkCanOutliveProcess(c process.Command, hookCommand string) bool {
	return hookCommand != "" || c.Path != "" && os.Getpid() != 1
}

// standby is a shell that stops the command's work if this process dies before it has called dismiss. The zero value
// does nothing.
type standby struct {
	cmd   *exec.Cmd
	input io.Writer
}

// startStandbyIfNeeded returns an error only if there is a hook. Other commands must also run on systems without a shell.
func startStandbyIfNeeded(cfg Config) (standby, error) {
	if !WorkCanOutliveProcess(cfg.Command, cfg.OnLost.Command) {
		return standby{}, nil
	}
	s, err := startStandby(cfg.OnLost)
	if err != nil && cfg.OnLost.Command != "" {
		return standby{}, fmt.Errorf("failed to start a shell for --on-lost: %w", err)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, exec.ErrNotFound) {
		cfg.Printf("failed to start a shell (%v); if sidelock is killed, the child processes of %s will keep running",
			err, cfg.Command.Name())
	}
	return s, nil
}

func startStandby(h Hook) (standby, error) {
	seconds := strconv.Itoa(int(h.TTL.Seconds()))
	cmd := exec.CommandContext(context.Background(), "/bin/sh", "-c", standbyScript, "sh", h.Command, seconds)
	cmd.Env = h.Env
	if h.Command != "" {
		cmd.Stdout = h.Output
	}
	cmd.SysProcAttr = process.NewSessionAttr()
	input, err := cmd.StdinPipe()
	if err != nil {
		return standby{}, err
	}
	if err := cmd.Start(); err != nil {
		return standby{}, err
	}
	return standby{cmd, input}, nil
}

// GroupCreated implements [process.GroupObserver].
func (s standby) GroupCreated(pgid int) { s.send(strconv.Itoa(pgid)) }

// GroupExited implements [process.GroupObserver].
func (s standby) GroupExited() { s.send("") }

func (s standby) send(line string) {
	if s.cmd != nil {
		_, _ = io.WriteString(s.input, line+"\n") // fails only if the process is gone
	}
}

// dismiss makes the standby exit, and reaps it. Otherwise, every run would leave a zombie in a container whose PID 1 does
// not reap orphans.
func (s standby) dismiss() {
	if s.cmd == nil {
		return
	}
	s.send("exit")
	exited := make(chan struct{})
	go func() {
		_ = s.cmd.Wait() // the standby has no work left, so its exit status does not matter
		close(exited)
	}()
	select {
	case <-exited:
	case <-time.After(standbyExitTimeout):
	}
}
