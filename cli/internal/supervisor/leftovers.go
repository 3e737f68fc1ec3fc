package supervisor

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/cli/internal/process"
)

// watchLeftovers continues watch after the command itself has exited. If it exited on its own, its other processes, such
// as a filter behind >(…), get time to finish.
func (s *supervisor) watchLeftovers() endReason {
	if !s.stopRequested && s.terminal.LooksInterrupted(*s.status) { // the signal came from the terminal
		s.interruptedGroups = s.terminal.InterruptedGroups(*s.status)
		s.stopRequested = true
		s.stopSignalCount++
		s.recordRequest(syscall.SIGINT)
	}
	switch {
	case s.stopRequested:
		return s.stopLeftovers()
	case s.hupOrQuit && s.status.Signal == process.StopSignalNames[s.lastRequest]: // so the signal was a request to stop
		s.stopSignalCount++
		return s.stopLeftovers()
	case s.status.Signal != "" && s.processes.AllExited():
		return allExited
	case s.status.Signal != "":
		s.Printf("%s exited and left processes behind; terminating them", s.name)
		return leftoversAfterStop
	}
	if !s.commandSucceeded() && !s.processes.AllExited() {
		s.startHook() // ssh, for example, fails when its connection breaks, and the remote work continues
	}
	reason, detail := s.linger(false)
	if reason == allExited && !s.processes.AllExited() { // the daemons may stay only if nothing has stopped the work
		if s.lossCause() == nil {
			s.awaitLateSignal()
		}
		if s.lossCause() != nil {
			reason, detail = grantLost, s.reportLoss()
		} else if !s.commandSucceeded() {
			return s.stopLeftovers()
		}
	}
	if reason != allExited {
		s.Printf("%s exited and left processes behind; terminating them, so their work may be incomplete: %s", s.name, detail)
	}
	return reason
}

// stopLeftovers passes a request to stop on to the processes that it has not reached, once the command has exited, and
// gives all of them time to finish.
func (s *supervisor) stopLeftovers() endReason {
	if s.processes.AllExited() {
		return allExited
	}
	if s.Linger == 0 || s.stopSignalCount > 1 || s.grantAtRisk() {
		s.Printf("%s exited and left processes behind; terminating %s", s.name, s.describeLeftovers())
		return leftoversAfterStop
	}
	s.Printf("%s exited and left processes behind; waiting up to %s (--linger) or until a second signal for %s", s.name,
		display.FlagValue(s.Linger), s.describeLeftovers())
	s.startHook()
	s.signalLeftovers()
	reason, detail := s.linger(true)
	if reason == allExited {
		return leftoversStopped
	}
	s.Printf("terminating %s: %s", s.describeLeftovers(), detail)
	if reason == lingerAborted {
		return leftoversAfterStop
	}
	return reason
}

// signalLeftovers passes the request to stop on to the processes that it has not reached, unless that has been done.
func (s *supervisor) signalLeftovers() {
	if !s.leftoversSignaled {
		s.leftoversSignaled = true
		s.processes.TerminateLeftovers(s.lastRequest == syscall.SIGINT || s.lastRequest == syscall.SIGQUIT)
	}
}

// hasLeftovers reports whether there are processes to wait for. Only a job that has succeeded may leave daemons, such as an
// SSH master. Those of a failed job may be its workers, and that of a service is the service itself.
func (s *supervisor) hasLeftovers(stopping bool) bool {
	if stopping || s.Kind == Service || !s.commandSucceeded() {
		return !s.processes.AllExited()
	}
	return !s.processes.OnlyDaemonsRemain()
}

// describeLeftovers names the leftovers if there is time for it, which takes a scan of all processes on the machine.
func (s *supervisor) describeLeftovers() string {
	if s.grantAtRisk() {
		return "the remaining processes"
	}
	return s.describeProcesses()
}

func (s *supervisor) describeProcesses() string {
	return display.ReplaceUnprintable(s.processes.DescribeRemainingProcesses())
}

// linger waits for the leftover processes. If they must be terminated instead, detail explains why. If they are stopping
// already, neither a transfer nor the first signal cuts the wait short.
func (s *supervisor) linger(stopping bool) (reason endReason, detail string) {
	s.terminal.ReclaimTerminal() // so that Ctrl-C cancels the wait
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go s.FeedWatchdog(ctx)
	deadline := time.Now().Add(s.Linger)
	for delay := time.Millisecond; s.hasLeftovers(stopping); delay = min(2*delay, checkInterval) {
		if s.lossCause() != nil {
			if !stopping || s.grantAtRisk() {
				return grantLost, s.reportLoss()
			}
			delay = s.pollInterval() // no event announces the deadline of a transfer
		}
		if time.Until(deadline) <= 0 {
			return lingerAborted, fmt.Sprintf("they are still running after %s. Keep a server in the foreground, "+
				"wait for other processes in the command, or raise --linger", display.FlagValue(s.Linger))
		}
		switch event, sig := s.nextEvent(time.After(min(delay, time.Until(deadline)))); {
		case event == eventTimeout:
			return timedOut, "--timeout has expired"
		case event == eventStopSignal && (!stopping || s.stopSignalCount > 1), isHupOrQuit(sig):
			return lingerAborted, "got " + process.StopSignalNames[sig]
		case event == eventCommandStopped && stopping:
			s.terminal.HandleCommandStop(sig.(syscall.Signal)) // a program may restore the terminal as it exits
		case event == eventTick:
			s.terminal.ReclaimTerminal() // a leftover that needs it again asks again
			if s.lossCause() == nil {    // there may be no time for a scan
				s.processes.TerminateBackgroundJobs()
			}
		case event == eventSuspend:
			s.Printf("this job cannot be suspended, because its command has exited; use Ctrl-C to stop it")
		}
	}
	return allExited, ""
}
