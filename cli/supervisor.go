package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/cli/internal/process"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/internal/systemd"
)

const (
	// superviseInterval is how often `run` and `elect` check that they still have permission to signal the command, and
	// whether a failing renewal has recovered.
	superviseInterval = 250 * time.Millisecond
	// exitPollInterval is how often the supervisor checks whether a terminated command has exited.
	exitPollInterval = 20 * time.Millisecond
	// lateSignalTimeout is how long after the command's exit a stop signal still counts as the cause of that exit.
	lateSignalTimeout = 100 * time.Millisecond
	// unkillableReportInterval is the time between warnings about a process that survives SIGKILL.
	unkillableReportInterval = 10 * time.Second
)

// grant is a held lock or leadership.
type grant interface {
	// Context returns a context that is canceled when the grant is lost. If renewals fail, it is canceled one
	// grace period before the deadline, which leaves time to stop the work.
	Context() context.Context
	// UntilDeadline returns the time until the deadline, after which another client may hold the resource. It
	// returns 0 once the deadline has passed.
	UntilDeadline() time.Duration
	Token() uint64
	Release(context.Context) error
	// Abandon lets the grant expire instead of releasing it.
	Abandon(context.Context) error
}

// Values of the Reason field of a [client.LostError].
const (
	lossReasonDeadline      = "deadline"
	lossReasonForceReleased = "force_released"
	lossReasonTransferred   = "transferred"
)

var (
	_ grant = (*client.Lock)(nil)
	_ grant = (*client.Leadership)(nil)
)

// supervisor runs a command under a grant. It terminates the command and all of its descendants before the resource
// can be granted again. Its methods must be called from a single goroutine.
type supervisor struct {
	invocation       *invocation
	grant            grant
	killAfter        time.Duration // delay between SIGTERM and SIGKILL
	killSafetyMargin time.Duration // SIGKILL is sent at least this long before the grant's deadline
	commandTimeout   time.Duration // how long the command may run; 0 means no limit
	linger           time.Duration // how long the command's other processes may run after it has exited
	runsRound        bool          // the command is an attempt at a round of a scheduled job
	killOnSuspend    bool          // job control kills the command instead of suspending it
	onLost           onLostHook
	stopped          stopWatchdog
	printf           func(format string, args ...any)
	signalsToForward <-chan os.Signal // signals to forward, in addition to SIGINT and SIGTERM

	jobControl         process.JobControl
	suspendSignals     <-chan os.Signal
	stopRequested      bool          // SIGINT or SIGTERM was received
	forwardedHupOrQuit bool          // SIGHUP or SIGQUIT was forwarded, which stops some commands but not others
	warnedCannotSignal bool          // the failure to signal the command has been reported
	suspendedFor       time.Duration // how long this process was suspended, if the grant was lost meanwhile
}

// runResult is the outcome of a supervised command.
type runResult struct {
	status             process.ExitStatus
	lossCause          error // why the grant was lost; nil if it was held throughout
	commandStarted     bool
	stopRequested      bool // SIGINT or SIGTERM was received
	forwardedHupOrQuit bool // SIGHUP or SIGQUIT was forwarded
	onLostFailed       bool // the work that --on-lost should have stopped may still be running
	killedLeftovers    bool // the command was killed or told to stop, and its other processes had to be terminated
	killedToSuspend    bool // the command was killed, and the caller must suspend the job after the release
}

// run starts the command and returns once all of its processes have exited. It returns an error if the command could
// not be started.
func (s *supervisor) run(p process.Command, env []string) (runResult, error) {
	unmark := process.MarkAsSupervisor()
	defer unmark()
	dismissStandby, err := s.onLost.startStandby()
	if err != nil {
		return runResult{}, fmt.Errorf("failed to start a shell for --on-lost: %w", err)
	}
	v, err := s.startAndSupervise(p, env)
	dismissStandby() // not deferred, because the hook must run after a panic
	return v, err
}

// startAndSupervise is the part of run during which the hook's standby process is needed.
func (s *supervisor) startAndSupervise(p process.Command, env []string) (runResult, error) {
	s.jobControl = process.OpenJobControl(s.invocation.env)
	defer s.jobControl.Close()
	suspendSignals, stopDelivery := process.NotifySuspendSignals()
	defer stopDelivery()
	s.suspendSignals = suspendSignals
	if lost := s.lossCause(); lost != nil {
		return runResult{lossCause: lost}, nil
	}
	select {
	case sig := <-s.invocation.shutdownSignals:
		return runResult{}, (&signalError{sig}).toExitError()
	default:
	}
	stdio := process.Stdio{In: s.invocation.stdin, Out: s.invocation.stdout, Err: s.invocation.stderr}
	process.CatchSIGTTOU()
	ch, err := process.Start(p, s.jobControl.ExtendEnv(env), stdio)
	process.IgnoreSIGTTOU()
	if err != nil {
		return runResult{}, execError(p.Args[0], err)
	}
	v := s.supervise(ch, p.Name())
	if (s.runsRound || s.onLost.command != "") && v.lossCause == nil && !s.stopRequested {
		s.awaitLateSignal()
	}
	v.stopRequested = s.stopRequested
	v.forwardedHupOrQuit = s.forwardedHupOrQuit
	v.onLostFailed = !s.onLost.wait()
	if v.onLostFailed && v.lossCause == nil && v.status.Code == ExitOK {
		v.status.Code = ExitFailed
	}
	return v, nil
}

// supervise forwards signals to the command and terminates it if the grant is lost or the timeout expires. It
// returns once all of the command's processes have exited.
func (s *supervisor) supervise(ch *process.Child, name string) runResult {
	ticker := time.NewTicker(superviseInterval)
	defer ticker.Stop()
	var timedOut <-chan time.Time
	if s.commandTimeout > 0 {
		timedOut = time.After(s.commandTimeout)
	}
	for {
		if lost := s.lossCause(); lost != nil {
			s.printf("%s; terminating %s", s.describeLoss(lost), name)
			status := s.terminateCommand(ch, nil, name)
			return runResult{status: status, lossCause: lost, commandStarted: true}
		}
		suspend := false
		select {
		case <-s.grant.Context().Done():
		case status := <-ch.Exited:
			if !s.stopRequested { // otherwise the signal came from this process, not from the terminal
				s.invocation.interruptedGroups = s.jobControl.InterruptedGroups(status)
				s.stopRequested = len(s.invocation.interruptedGroups) > 0
			}
			if status.Signal == "" && !s.stopRequested {
				return s.lingerAfterExit(ch, status, name, timedOut)
			}
			return s.cleanUpAfterExit(ch, status, name)
		case sig := <-ch.Stopped:
			suspend = s.jobControl.HandleCommandStop(ch, sig)
		case sig := <-s.invocation.shutdownSignals:
			s.stopRequested = true
			s.startOnLostHook() // without waiting for the command, which may not exit until its remote work has stopped
			s.jobControl.ForwardSignal(ch, sig)
		case <-timedOut:
			s.printf("%s is still running after %s (--timeout); terminating it", name, formatFlagValue(s.commandTimeout))
			status := s.terminateCommand(ch, nil, name)
			status.Code = ExitTimedOut // even if the command handled SIGTERM by exiting with 0
			return s.cleanUpAfterExit(ch, status, name)
		case sig := <-s.signalsToForward:
			s.forwardedHupOrQuit = s.forwardedHupOrQuit || sig == syscall.SIGHUP || sig == syscall.SIGQUIT
			s.jobControl.ForwardSignal(ch, sig)
		case <-s.suspendSignals:
			suspend = true
		case <-ticker.C:
			s.warnIfCannotSignal(ch, name)
			s.jobControl.ResumeIfTerminalAvailable(ch)
			if s.stopped.tick(ch.CurrentStop(), superviseInterval) {
				return s.killStoppedCommand(ch, name)
			}
		}
		if suspend && process.CanSuspend() {
			if s.killOnSuspend {
				return s.killSuspendedCommand(ch, name)
			}
			s.suspend(ch)
		}
	}
}

// killCommand kills the command, and returns once all of its processes have exited. There is a grace period only if one
// of them is a supervisor, which may have a hook to run.
func (s *supervisor) killCommand(ch *process.Child, name string) process.ExitStatus {
	if ch.HasNestedSupervisor() {
		return s.terminateCommand(ch, nil, name)
	}
	ch.Kill()
	s.restartOnLostHook()
	return s.awaitExit(ch, nil, name)
}

// terminateCommand terminates the command's processes, and waits for them as awaitExit does. They get a grace period if
// the deadline allows it.
func (s *supervisor) terminateCommand(ch *process.Child, status *process.ExitStatus, name string) process.ExitStatus {
	s.jobControl.NoteNestedForeground()
	s.restartOnLostHook()
	if !s.withinKillSafetyMargin() {
		ch.Terminate()
	}
	result := s.awaitExit(ch, status, name)
	s.restartOnLostHook()
	return result
}

// awaitLateSignal waits briefly for a stop signal after the command has exited. A service manager signals all processes
// of a service, so the command may exit, even with code 0, before this process has seen its own signal.
func (s *supervisor) awaitLateSignal() {
	time.Sleep(lateSignalTimeout)
	flushSignals()
	for {
		select {
		case <-s.invocation.shutdownSignals:
			s.stopRequested = true
			s.startOnLostHook()
		case sig := <-s.signalsToForward:
			if sig == syscall.SIGHUP || sig == syscall.SIGQUIT {
				s.forwardedHupOrQuit = true
				s.startOnLostHook()
			}
		default:
			return
		}
	}
}

// warnIfCannotSignal warns once if this process is not permitted to signal the command. It is called periodically so
// that the warning appears before the command has to be terminated.
func (s *supervisor) warnIfCannotSignal(ch *process.Child, name string) {
	if !s.warnedCannotSignal && ch.LacksSignalPermission() {
		s.warnedCannotSignal = true
		s.printf(
			"%s or one of its child processes runs as another user, so sidelock cannot terminate it. "+
				"To fix: use `sudo sidelock run …` instead of `sidelock run … -- sudo …`", name)
	}
}

// startOnLostHook starts the --on-lost command, unless it has been started already. It may run until the grant's
// current deadline or for killAfter, whichever is longer.
func (s *supervisor) startOnLostHook() {
	s.onLost.start(max(s.killAfter, s.grant.UntilDeadline()))
}

// restartOnLostHook is like startOnLostHook, but also starts the command if an earlier run has finished.
func (s *supervisor) restartOnLostHook() {
	s.onLost.forgetFinishedRun()
	s.startOnLostHook()
}

// awaitExit waits until the command and all of its descendants have exited, and returns the command's exit
// status. The caller passes that status if the command itself has already exited, and nil otherwise.
//
// awaitExit sends SIGKILL after killAfter, or earlier if the deadline is near. During a leadership transfer, which is
// planned, only the deadline counts. It then waits without a timeout, because a process that is blocked on a disk or a
// network file system can survive SIGKILL and run again later.
func (s *supervisor) awaitExit(ch *process.Child, status *process.ExitStatus, name string) process.ExitStatus {
	ticker := time.NewTicker(min(exitPollInterval, s.killSafetyMargin/4))
	defer ticker.Stop()
	start := time.Now()
	var killed, reported time.Time
	for {
		if status != nil && ch.AllExited() {
			return *status
		}
		now := time.Now()
		if killed.IsZero() && (now.Sub(start) >= s.killAfter && !isTransfer(s.lossCause()) || s.withinKillSafetyMargin()) {
			killed, reported = now, now
		}
		s.warnIfCannotSignal(ch, name)
		if !killed.IsZero() {
			ch.Kill() // on every tick, because the command may have been forking
			if now.Sub(reported) >= unkillableReportInterval {
				reported = now
				s.printf("%s or one of its child processes is still running after SIGKILL: check %s", name,
					ch.DescribeRemainingProcesses())
			}
		}
		select {
		case e := <-ch.Exited:
			status = &e
		case sig := <-s.invocation.shutdownSignals:
			s.stopRequested = true
			if status == nil {
				ch.Signal(sig)
			}
		case <-s.signalsToForward:
		case <-ch.Stopped:
		case <-ticker.C:
		}
	}
}

// withinKillSafetyMargin reports whether the grant's deadline is at most the safety margin away, or has passed. There is
// then no time for a graceful exit, and the command must be killed immediately.
func (s *supervisor) withinKillSafetyMargin() bool {
	return s.grant.UntilDeadline() <= s.killSafetyMargin
}

// lossCause returns the reason why the grant was lost, or nil if it is still held.
func (s *supervisor) lossCause() error {
	ctx := s.grant.Context()
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// isTransfer reports whether the cause of a loss is a leadership transfer.
func isTransfer(cause error) bool {
	lost, ok := errors.AsType[*client.LostError](cause)
	return ok && lost.Reason == lossReasonTransferred
}

// describeLoss is like the function [describeLoss], but also mentions if the grant was lost while this process was
// suspended.
func (s *supervisor) describeLoss(err error) string {
	var lost *client.LostError
	if s.suspendedFor > 0 && errors.As(err, &lost) && lost.Reason == lossReasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is considered lost: it was not renewed while this job was suspended for %s",
			lost.Kind, replaceUnprintable(lost.Name), lost.Token, formatDuration(s.suspendedFor))
	}
	return describeLoss(err)
}

// describeLoss returns a human-readable reason for the loss of a grant.
func describeLoss(err error) string {
	if lost, ok := errors.AsType[*client.LostError](err); ok && lost.Reason == lossReasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is considered lost: it could not be renewed and is about to expire",
			lost.Kind, replaceUnprintable(lost.Name), lost.Token)
	}
	return errorText(err)
}

// feedWatchdog pings systemd's watchdog until ctx is done. It does nothing unless the watchdog is enabled for
// this process. While a command runs, the pings are the command's responsibility, so `run` and `elect` call
// feedWatchdog only while none is running.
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

// lingerAfterExit is called when the command has exited on its own. It keeps the grant while the command's other
// processes finish, such as a filter behind >(…). If it has to terminate them, the result is not a success.
func (s *supervisor) lingerAfterExit(ch *process.Child, status process.ExitStatus, name string, timedOut <-chan time.Time) runResult {
	repeatHook := false
	if status.Code != ExitOK || s.forwardedHupOrQuit {
		repeatHook = ch.GroupIsAlive() || !ch.AllExited() // leftover processes may start more remote work
		// ssh, for example, fails when its connection breaks, and the remote work continues.
		s.restartOnLostHook()
	}
	s.jobControl.ReclaimTerminal() // so that Ctrl-C ends the wait
	if err := s.awaitLeftovers(ch, timedOut); err != nil {
		s.printf("%s exited and left processes behind; terminating them, so their work may be incomplete: %v", name, err)
		s.terminateCommand(ch, &status, name)
		if lost := s.lossCause(); lost != nil {
			return runResult{status: status, lossCause: lost, commandStarted: true}
		}
		if errors.Is(err, errTimedOut) {
			status.Code = ExitTimedOut
		} else if status.Code == ExitOK {
			status.Code = ExitFailed
		}
	} else if repeatHook {
		s.onLost.wait()
		s.restartOnLostHook()
	}
	return s.resultAfterExit(status, name)
}

var errTimedOut = errors.New("--timeout has expired")

// awaitLeftovers waits for the processes of a command that has exited. It returns nil once they are gone, and otherwise
// the reason why they must be terminated now.
func (s *supervisor) awaitLeftovers(ch *process.Child, timedOut <-chan time.Time) error {
	ctx, cancel := context.WithTimeout(context.Background(), s.linger)
	defer cancel()
	go feedWatchdog(ctx, s.invocation.env)
	for delay := time.Millisecond; ch.GroupIsAlive() || !ch.AllExited(); delay = min(2*delay, superviseInterval) {
		if lost := s.lossCause(); lost != nil {
			return errors.New(s.describeLoss(lost))
		}
		if ctx.Err() != nil {
			return fmt.Errorf("they are still running after %s. Wait for them in the command, or raise --linger",
				formatFlagValue(s.linger))
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		case <-s.grant.Context().Done():
		case <-timedOut:
			return errTimedOut
		case sig := <-s.invocation.shutdownSignals:
			s.stopRequested = true
			return &signalError{sig}
		case sig := <-s.signalsToForward:
			if sig == syscall.SIGHUP || sig == syscall.SIGQUIT {
				s.forwardedHupOrQuit = true
				return fmt.Errorf("got a %v signal", sig)
			}
		case <-s.suspendSignals:
			s.printf("this job cannot be suspended, because its command has exited; use Ctrl-C to stop it")
		}
	}
	return nil
}

// cleanUpAfterExit is called when the command has exited because it was killed or told to stop. It terminates any
// processes that the command left behind, which would otherwise run without the lock.
func (s *supervisor) cleanUpAfterExit(ch *process.Child, status process.ExitStatus, name string) runResult {
	s.restartOnLostHook()
	hasLeftovers := !ch.AllExited()
	if hasLeftovers {
		s.printf("%s exited and left processes behind; terminating them", name)
		s.terminateCommand(ch, &status, name)
	}
	result := s.resultAfterExit(status, name)
	result.killedLeftovers = hasLeftovers
	return result
}

// resultAfterExit returns the result of a command whose processes are all gone. It checks the grant once more, because
// the command may have finished its work just after the lock was lost.
func (s *supervisor) resultAfterExit(status process.ExitStatus, name string) runResult {
	lost := s.lossCause()
	if lost != nil {
		s.printf("%s, just as %s exited", s.describeLoss(lost), name)
		s.startOnLostHook()
	}
	return runResult{status: status, lossCause: lost, commandStarted: true}
}

// suspend suspends the command and this process, unless that is unsafe. When the shell resumes this process, the command
// is resumed only if the grant is still held.
func (s *supervisor) suspend(ch *process.Child) {
	if s.onLost.command != "" {
		s.refuseSuspension(ch, "the work that --on-lost stops would keep running")
		return
	}
	if ch.HasNestedSupervisor() {
		s.refuseSuspension(ch, "a nested sidelock command has to watch its own lock")
		return
	}
	start := time.Now()
	s.jobControl.Suspend(ch, func() bool {
		flushSignals()
		select {
		case <-s.suspendSignals: // resuming a job cancels its pending stop signals
		default:
		}
		// lossCause first processes what the sidecar sent during the suspension, so its result is up to date.
		if s.lossCause() != nil {
			s.suspendedFor = time.Since(start)
			return false
		}
		return true
	})
}

// refuseSuspension keeps the job running, and tells the user why.
func (s *supervisor) refuseSuspension(ch *process.Child, reason string) {
	if s.jobControl.ChildNeedsTerminal() {
		s.printf("the command is waiting for the terminal; use fg to resume it")
		return
	}
	s.printf("this job cannot be suspended, because %s; use Ctrl-C to stop it", reason)
	ch.ResumeGroup() // a command that owns the terminal has been stopped already
}

// killSuspendedCommand kills the command of a job that is about to be suspended. The caller can then release the grant
// safely, because resuming the job cannot revive the command.
func (s *supervisor) killSuspendedCommand(ch *process.Child, name string) runResult {
	s.printf("this job is being suspended; killing %s", name)
	status := s.killCommand(ch, name)
	return runResult{status: status, lossCause: s.lossCause(), commandStarted: true, killedToSuspend: true}
}

// stopWatchdog detects a command that stays stopped, as after SIGSTOP.
//
// It counts ticks instead of reading a clock, so the time during which this process was frozen too does not count. A
// job that is suspended and resumed as a whole therefore keeps its command.
type stopWatchdog struct {
	timeout    time.Duration // 0 means no limit
	stop       uint64        // the stop that the previous tick saw
	stoppedFor time.Duration
}

// tick reports whether the command has been stopped for the timeout. It must be called once per interval, with the
// value of [process.Child.CurrentStop].
func (w *stopWatchdog) tick(stop uint64, interval time.Duration) bool {
	if stop == 0 || stop != w.stop {
		w.stop = stop
		w.stoppedFor = 0
		return false
	}
	w.stoppedFor += interval
	return w.timeout > 0 && w.stoppedFor >= w.timeout
}

// killStoppedCommand kills a command that has stayed stopped for too long, and returns once all of its processes have
// exited. The grant is still held, so the caller can then release it safely. The result counts as a loss of the grant,
// because the command's work was interrupted.
func (s *supervisor) killStoppedCommand(ch *process.Child, name string) runResult {
	cause := fmt.Errorf("%s has been stopped for %s", name, formatFlagValue(s.stopped.timeout))
	s.printf("%v; killing it", cause)
	return runResult{status: s.killCommand(ch, name), lossCause: cause, commandStarted: true}
}
