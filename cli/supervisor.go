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

// grant is a lock or a leadership that is held.
type grant interface {
	// Context returns a context that ends when the grant is lost. It ends at the latest a grace
	// period before the safe deadline.
	Context() context.Context
	// UntilDeadline returns the time until the safe deadline itself, or 0 if others may already have
	// the name.
	UntilDeadline() time.Duration
	Token() uint64
	Release(context.Context) error
}

// Reasons of a [client.LostError].
const (
	reasonDeadline = "deadline"
	reasonForced   = "forced"
)

var (
	_ grant = (*client.Lock)(nil)
	_ grant = (*client.Leadership)(nil)
)

// guard runs a command under a grant. Before the name can be granted again, it ends the command and
// all processes that the command has started. Call its methods from one goroutine only.
type guard struct {
	c         *call
	held      grant
	killAfter time.Duration // between SIGTERM and SIGKILL
	margin    time.Duration // between the latest time of SIGKILL and the safe deadline
	onLost    string        // shell command that stops work elsewhere if the grant is lost; "": none
	say       func(format string, args ...any)

	forwarded <-chan os.Signal // signals for the command, beyond those of call
	job       jobControl
	asked     bool          // SIGINT or SIGTERM was received
	forbidden bool          // it was reported that the command cannot be signalled
	suspended time.Duration // how long job control stopped this process, if the grant was lost meanwhile
}

// verdict is the outcome of a command.
type verdict struct {
	end     childEnd
	lost    error // why the guard ended the command, or never started it; nil if it ended by itself
	started bool
	asked   bool // SIGINT or SIGTERM was received
}

// run starts the command and returns when it is gone. It returns an error if the command could not
// be started.
func (g *guard) run(p program, env []string) (verdict, error) {
	forwarded, stopDelivery := forwardedSignals()
	defer stopDelivery()
	g.forwarded = forwarded
	g.job = openJobControl()
	defer g.job.close()
	if lost := g.lost(); lost != nil {
		return verdict{lost: lost}, nil
	}
	select {
	case s := <-g.c.signals:
		return verdict{}, (&interrupted{s}).exit()
	default:
	}
	catchSIGTTOU()
	ch, err := startChild(p, env, g.c)
	ignoreSIGTTOU()
	if err != nil {
		return verdict{}, err
	}
	v := g.supervise(ch, p.name())
	v.asked = g.asked
	return v, nil
}

// supervise passes signals on to the command, and ends it if the grant is lost. It returns when the
// command is gone.
func (g *guard) supervise(ch *child, name string) verdict {
	ticker := time.NewTicker(lookAfterEvery)
	defer ticker.Stop()
	for {
		if lost := g.lost(); lost != nil {
			g.say("%s; ending %s", g.whyLost(lost), name)
			awaitOnLost := g.startOnLost()
			if !g.deadlineNear() {
				ch.terminate()
			}
			end := g.awaitEnd(ch, nil, name)
			awaitOnLost()
			return verdict{end: end, lost: lost, started: true}
		}
		select {
		case <-g.held.Context().Done():
		case end := <-ch.ended:
			return g.ended(ch, end, name)
		case s := <-ch.stopped:
			g.childStopped(ch, s)
		case s := <-g.c.signals:
			g.asked = true
			ch.signal(s)
		case s := <-g.forwarded:
			g.pass(ch, s)
		case <-ticker.C:
			g.checkPermission(ch, name)
		}
	}
}

// checkPermission reports once that this process lacks the permission to end the command. It does
// so early, not only when the command must be ended.
func (g *guard) checkPermission(ch *child, name string) {
	if !g.forbidden && ch.forbidden() {
		g.forbidden = true
		g.say(
			"%s, or something that it has started, runs as another user, and cannot be ended from here if that is needed; run sidelock under sudo, not sudo under sidelock", name)
	}
}

// ended handles a command that ended by itself. It ends the processes that the command left behind,
// because they would run without the lock. If the lock was lost meanwhile, the verdict says so,
// because the command may not have noticed.
func (g *guard) ended(ch *child, end childEnd, name string) verdict {
	v := verdict{end: end, started: true}
	if !ch.gone() {
		g.say("%s has ended and left processes behind; ending them", name)
		ch.terminate()
		g.awaitEnd(ch, &end, name)
	}
	if v.lost = g.lost(); v.lost != nil {
		g.say("%s, as %s ended", g.whyLost(v.lost), name)
		g.startOnLost()()
	}
	return v
}

// awaitEnd waits until the command and all processes that it started are gone, and returns how the
// command ended. end is nil while the command itself still runs. awaitEnd sends SIGKILL after
// killAfter, or earlier if no time is left. It waits without a limit: a process that waits for a
// disk or a network file system ignores SIGKILL, and may run later.
func (g *guard) awaitEnd(ch *child, end *childEnd, name string) childEnd {
	ticker := time.NewTicker(min(endPollEvery, g.margin/4))
	defer ticker.Stop()
	began := time.Now()
	var killed, reported time.Time
	for {
		if end != nil && ch.gone() {
			return *end
		}
		now := time.Now()
		if killed.IsZero() && (now.Sub(began) >= g.killAfter || g.deadlineNear()) {
			killed, reported = now, now
		}
		g.checkPermission(ch, name)
		if !killed.IsZero() {
			ch.kill() // at each tick, because the command may have been starting a process
			if now.Sub(reported) >= unkillableEvery {
				reported = now
				g.say("%s, or something that it has started, is still running after SIGKILL: look at %s", name, ch.remaining())
			}
		}
		select {
		case e := <-ch.ended:
			end = &e
		case s := <-g.c.signals:
			g.asked = true
			if end == nil {
				ch.signal(s)
			}
		case <-g.forwarded:
		case <-ch.stopped:
		case <-ticker.C:
		}
	}
}

// deadlineNear reports whether no time is left for SIGTERM. The safe deadline is near, or the lock
// may already be granted to others.
func (g *guard) deadlineNear() bool {
	return g.held.UntilDeadline() <= g.margin
}

// lost returns why the grant has ended; nil while it lasts.
func (g *guard) lost() error {
	ctx := g.held.Context()
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// whyLost returns the reason of a loss, for people. If the grant was lost while job control had
// stopped this process, it says so. Otherwise it returns the function [whyLost].
func (g *guard) whyLost(err error) string {
	var lost *client.LostError
	if g.suspended > 0 && errors.As(err, &lost) && lost.Reason == reasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is in doubt: nothing has renewed it while this job was suspended for %s",
			lost.Kind, lost.Name, lost.Token, formatDuration(g.suspended))
	}
	return whyLost(err)
}

// whyLost returns the reason of a loss, for people.
func whyLost(err error) string {
	if lost, ok := errors.AsType[*client.LostError](err); ok && lost.Reason == reasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is in doubt: it could not be renewed, and the deadline is near", lost.Kind,
			lost.Name, lost.Token)
	}
	return plainError(err)
}

// remoteClients are programs that let a server or another machine work, and their commands that do so; nil means
// all. The guard ends such a client, but not the work.
var remoteClients = map[string][]string{
	"docker": {"run", "exec", "start", "compose"}, "podman": {"run", "exec", "start"}, "nerdctl": {"run", "exec", "start"},
	"docker-compose": {"run", "exec", "up", "start"}, "kubectl": {"exec", "run"}, "ssh": nil,
	"systemctl": {"start", "restart"}, "systemd-run": nil,
}

// worksElsewhere reports whether a command is such a client.
func worksElsewhere(command []string) bool {
	starts, known := remoteClients[filepath.Base(command[0])]
	return known && (starts == nil || slices.ContainsFunc(command[1:], func(word string) bool {
		return slices.Contains(starts, word)
	}))
}

// startOnLost starts the command of --on-lost. The result waits for its end. The command has until the safe
// deadline, or killAfter if the lock may be free already. Then it is killed.
func (g *guard) startOnLost() (wait func()) {
	if g.onLost == "" {
		return func() {}
	}
	limit := max(g.killAfter, g.held.UntilDeadline())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // see childAttributes
		defer runtime.UnlockOSThread()
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", g.onLost)
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = g.c.stderr, g.c.stderr, childAttributes()
		cmd.Cancel = func() error { return killGroup(cmd.Process) }
		cmd.WaitDelay = endPollEvery
		err := cmd.Run()
		switch {
		case ctx.Err() != nil:
			g.say("--on-lost was killed after %s: what it should stop may still run beside the next holder", formatDuration(limit))
		case errors.As(err, new(*exec.Error)):
			g.say("--on-lost cannot be run: %v", err)
		}
	}()
	return func() { <-ended }
}

// feedWatchdog sends pings to systemd's watchdog until ctx ends, if the watchdog is for this process.
// `run` and `elect` send them only while no command runs that could.
func feedWatchdog(ctx context.Context, env environment) {
	interval, err := strconv.Atoi(env["WATCHDOG_USEC"])
	if pid := env["WATCHDOG_PID"]; err != nil || interval <= 0 || pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return
	}
	ping := func() bool {
		_ = systemd.Notify("WATCHDOG=1") // if this fails, systemd restarts the service
		return false
	}
	repeat(ctx, time.Duration(interval)*time.Microsecond/2, ping)
	ping() // so that the command has a whole interval for its first one
}
