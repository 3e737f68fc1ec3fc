package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/internal/systemd"
)

// grant is a held lock or leadership.
type grant interface {
	// Context returns a context that is canceled when the grant is lost, and at the latest one grace period before
	// the safe deadline.
	Context() context.Context
	// UntilDeadline returns the time until the safe deadline itself, or 0 if another client may already hold the
	// resource.
	UntilDeadline() time.Duration
	Token() uint64
	Release(context.Context) error
}

// Reasons of a [client.LostError].
const (
	reasonDeadline      = "deadline"
	reasonForceReleased = "force_released"
)

var (
	_ grant = (*client.Lock)(nil)
	_ grant = (*client.Leadership)(nil)
)

// supervisor runs a command under a grant. It terminates the command and all of its descendants before the resource
// can be granted again. Its methods must be called from a single goroutine.
type supervisor struct {
	c         *invocation
	held      grant
	killAfter time.Duration // delay between SIGTERM and SIGKILL
	margin    time.Duration // SIGKILL is sent at least this long before the safe deadline
	onLost    string        // optional shell command that stops remote work if the grant is lost
	printf    func(format string, args ...any)

	forwarded          <-chan os.Signal // signals to forward, in addition to c.signals
	job                jobControl
	stopRequested      bool          // SIGINT or SIGTERM was received
	permissionReported bool          // the failure to signal the command has been reported
	suspendedFor       time.Duration // how long this process was suspended, if the grant was lost meanwhile
}

// runResult is the outcome of a supervised command.
type runResult struct {
	status        exitStatus
	lost          error // why the grant was lost; nil if it was held throughout
	started       bool
	stopRequested bool // SIGINT or SIGTERM was received
}

// run starts the command and returns once all of its processes have exited. It returns an error if the command could
// not be started.
func (g *supervisor) run(p resolvedCommand, env []string) (runResult, error) {
	forwarded, stopDelivery := forwardedSignals()
	defer stopDelivery()
	g.forwarded = forwarded
	g.job = openJobControl()
	defer g.job.close()
	if lost := g.lossCause(); lost != nil {
		return runResult{lost: lost}, nil
	}
	select {
	case s := <-g.c.signals:
		return runResult{}, (&signalError{s}).toExitError()
	default:
	}
	catchSIGTTOU()
	ch, err := startChild(p, env, g.c)
	ignoreSIGTTOU()
	if err != nil {
		return runResult{}, err
	}
	v := g.supervise(ch, p.name())
	v.stopRequested = g.stopRequested
	return v, nil
}

// supervise forwards signals to the command and terminates it if the grant is lost. It returns once all of the
// command's processes have exited.
func (g *supervisor) supervise(ch *childProcess, name string) runResult {
	ticker := time.NewTicker(superviseInterval)
	defer ticker.Stop()
	for {
		if lost := g.lossCause(); lost != nil {
			g.printf("%s; terminating %s", g.describeLoss(lost), name)
			awaitOnLost := g.startOnLost()
			if !g.deadlineNear() {
				ch.terminate()
			}
			status := g.awaitExit(ch, nil, name)
			awaitOnLost()
			return runResult{status: status, lost: lost, started: true}
		}
		select {
		case <-g.held.Context().Done():
		case status := <-ch.exited:
			return g.handleExit(ch, status, name)
		case s := <-ch.stopped:
			g.handleChildStop(ch, s)
		case s := <-g.c.signals:
			g.stopRequested = true
			ch.signal(s)
		case s := <-g.forwarded:
			g.forwardSignal(ch, s)
		case <-ticker.C:
			g.checkPermission(ch, name)
		}
	}
}

// checkPermission warns once if this process is not permitted to signal the command. It is called periodically so
// that the warning appears before the command has to be terminated.
func (g *supervisor) checkPermission(ch *childProcess, name string) {
	if !g.permissionReported && ch.permissionDenied() {
		g.permissionReported = true
		g.printf(
			"%s or one of its child processes runs as another user, so sidelock cannot terminate it; "+
				"run sidelock under sudo, not sudo under sidelock", name)
	}
}

// handleExit handles a command that exited on its own. It terminates any processes that the command left behind,
// which would otherwise run without the lock. If the lock was lost in the meantime, the result reports that, because
// the command may not have noticed.
func (g *supervisor) handleExit(ch *childProcess, status exitStatus, name string) runResult {
	v := runResult{status: status, started: true}
	if !ch.allExited() {
		g.printf("%s exited and left processes behind; terminating them", name)
		ch.terminate()
		g.awaitExit(ch, &status, name)
	}
	if v.lost = g.lossCause(); v.lost != nil {
		g.printf("%s, just as %s exited", g.describeLoss(v.lost), name)
		g.startOnLost()()
	}
	return v
}

// awaitExit waits until the command and all of its descendants have exited, and returns the command's exit status.
// status is nil if the command itself is still running. SIGKILL is sent after killAfter, or earlier if the deadline
// is near. There is no timeout, because a process blocked on a disk or a network file system can survive SIGKILL and
// run again later.
func (g *supervisor) awaitExit(ch *childProcess, status *exitStatus, name string) exitStatus {
	ticker := time.NewTicker(min(exitPollInterval, g.margin/4))
	defer ticker.Stop()
	start := time.Now()
	var killed, reported time.Time
	for {
		if status != nil && ch.allExited() {
			return *status
		}
		now := time.Now()
		if killed.IsZero() && (now.Sub(start) >= g.killAfter || g.deadlineNear()) {
			killed, reported = now, now
		}
		g.checkPermission(ch, name)
		if !killed.IsZero() {
			ch.kill() // on every tick, because the command may have been forking
			if now.Sub(reported) >= unkillableReportInterval {
				reported = now
				g.printf("%s or one of its child processes is still running after SIGKILL: check %s", name,
					ch.describeRemaining())
			}
		}
		select {
		case e := <-ch.exited:
			status = &e
		case s := <-g.c.signals:
			g.stopRequested = true
			if status == nil {
				ch.signal(s)
			}
		case <-g.forwarded:
		case <-ch.stopped:
		case <-ticker.C:
		}
	}
}

// deadlineNear reports whether there is no time left for SIGTERM, because the safe deadline is near or the lock may
// already have been granted to another client.
func (g *supervisor) deadlineNear() bool {
	return g.held.UntilDeadline() <= g.margin
}

// lossCause returns the reason why the grant was lost, or nil if it is still held.
func (g *supervisor) lossCause() error {
	ctx := g.held.Context()
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// describeLoss is like the function [describeLoss], but also mentions if the grant was lost while this process was
// suspended.
func (g *supervisor) describeLoss(err error) string {
	var lost *client.LostError
	if g.suspendedFor > 0 && errors.As(err, &lost) && lost.Reason == reasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is in doubt: it was not renewed while this job was suspended for %s",
			lost.Kind, lost.Name, lost.Token, formatDuration(g.suspendedFor))
	}
	return describeLoss(err)
}

// describeLoss returns a human-readable reason for the loss of a grant.
func describeLoss(err error) string {
	if lost, ok := errors.AsType[*client.LostError](err); ok && lost.Reason == reasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is in doubt: it could not be renewed, and the deadline is near", lost.Kind,
			lost.Name, lost.Token)
	}
	return errorText(err)
}

// remoteClients maps programs that start work in a daemon or on another machine to the subcommands that do so; nil
// means every invocation. The supervisor can terminate such a client, but not the work that it started.
var remoteClients = map[string][]string{
	"docker": {"run", "exec", "start", "compose"}, "podman": {"run", "exec", "start"}, "nerdctl": {"run", "exec", "start"},
	"docker-compose": {"run", "exec", "up", "start"}, "kubectl": {"exec", "run"}, "ssh": nil,
	"systemctl": {"start", "restart"}, "systemd-run": nil,
}

// startsRemoteWork reports whether command matches an entry in remoteClients.
func startsRemoteWork(command []string) bool {
	starts, known := remoteClients[filepath.Base(command[0])]
	return known && (starts == nil || slices.ContainsFunc(command[1:], func(word string) bool {
		return slices.Contains(starts, word)
	}))
}

// startOnLost starts the --on-lost command and returns a function that waits for it to exit. The command is killed at
// the safe deadline or after killAfter, whichever is later.
func (g *supervisor) startOnLost() (wait func()) {
	if g.onLost == "" {
		return func() {}
	}
	limit := max(g.killAfter, g.held.UntilDeadline())
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // see childAttributes
		defer runtime.UnlockOSThread()
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", g.onLost)
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = g.c.stderr, g.c.stderr, childAttributes()
		cmd.Cancel = func() error { return killGroup(cmd.Process) }
		cmd.WaitDelay = exitPollInterval
		err := cmd.Run()
		switch {
		case ctx.Err() != nil:
			g.printf("--on-lost was killed after %s: the work it should stop may overlap with the next holder",
				formatDuration(limit))
		case errors.As(err, new(*exec.Error)):
			g.printf("failed to run --on-lost: %v", err)
		}
	}()
	return func() { <-done }
}

// feedWatchdog pings systemd's watchdog until ctx is done, if the watchdog is enabled for this process. `run` and
// `elect` use it only while there is no running command to send the pings.
func feedWatchdog(ctx context.Context, env environment) {
	interval, err := strconv.Atoi(env["WATCHDOG_USEC"])
	if pid := env["WATCHDOG_PID"]; err != nil || interval <= 0 || pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return
	}
	ping := func() bool {
		_ = systemd.Notify("WATCHDOG=1") // if this fails, systemd restarts the service
		return false
	}
	pollUntil(ctx, time.Duration(interval)*time.Microsecond/2, ping)
	ping() // give the command a full interval for its first ping
}
