package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// lifecycleCase is a program that goes through one of the phases.
type lifecycleCase struct {
	*testProcess
	sidecar *fakeSidecar
	socket  string // the program's --server; the sidecar listens there only once the phase allows it
}

// commandExitCode is that of the command in each phase, if it runs undisturbed.
const commandExitCode = 7

var exitingCommand = []string{"--", "sh", "-c", fmt.Sprint("exit ", commandExitCode)}

// phase is a step of `run` or `elect` in which no command runs.
type phase struct {
	name  string
	verbs []string
	args  []string
	// enter brings the program into the phase. The result provides what the program waits for. If it is not stopped, the
	// result also leads it to its end, with commandExitCode if there is a command.
	enter        func(c *lifecycleCase) (leave func(stopped bool))
	afterCommand bool // the command has exited, so its code is the program's
}

var runAndElect = []string{"run", "elect"}

var phases = []phase{
	{name: "looking for a sidecar", verbs: runAndElect, args: exitingCommand, enter: func(c *lifecycleCase) func(bool) {
		c.log.await(c.t, "trying again")
		return func(stopped bool) {
			if !stopped {
				c.finishTerm(c.awaitRequest())
			}
		}
	}},
	{name: "waiting", verbs: runAndElect, args: exitingCommand, enter: func(c *lifecycleCase) func(bool) {
		h := c.awaitRequest()
		return func(stopped bool) {
			if !stopped {
				c.finishTerm(h)
			}
		}
	}},
	{name: "leading without a command", verbs: []string{"elect"}, enter: func(c *lifecycleCase) func(bool) {
		h := c.awaitRequest()
		h.grant(17)
		c.out.await(c.t, "leading")
		return func(stopped bool) {
			if !stopped {
				h.send(`{"event":"lost","reason":"expired"}`)
				c.out.await(c.t, "lost")
				h = c.sidecar.nextStream(c.t)
				h.grant(18)
				c.out.await(c.t, "leading .* token 18")
				c.signal(syscall.SIGTERM)
			}
			close(c.sidecar.nextRelease(c.t).proceed)
		}
	}},
	{name: "between two terms", verbs: []string{"elect"},
		args: shellArgs(fmt.Sprintf("[ $FENCING_TOKEN = 17 ] && exec sleep 1000; exit %d", commandExitCode)),
		enter: func(c *lifecycleCase) func(bool) {
			h := c.awaitRequest()
			h.grant(17)
			c.commandPID()
			h.send(`{"event":"lost","reason":"force_released"}`)
			release := c.sidecar.nextRelease(c.t)
			return func(stopped bool) {
				close(release.proceed)
				if !stopped {
					c.finishTerm(c.sidecar.nextStream(c.t))
				}
			}
		}},
	{name: "releasing", verbs: runAndElect, args: exitingCommand, enter: enterRelease, afterCommand: true},
	{name: "reporting a round", verbs: []string{"run"}, args: append([]string{"--round=r1"}, exitingCommand...),
		enter: enterRelease, afterCommand: true},
}

func enterRelease(c *lifecycleCase) func(bool) {
	c.awaitRequest().grant(17)
	release := c.sidecar.nextRelease(c.t)
	return func(bool) { close(release.proceed) }
}

func (c *lifecycleCase) awaitRequest() *fakeStream {
	c.sidecar.listenUnix(c.t, c.socket)
	return c.sidecar.nextStream(c.t)
}

func (c *lifecycleCase) finishTerm(h *fakeStream) {
	h.grant(18)
	close(c.sidecar.nextRelease(c.t).proceed)
}

// grant grants the lock or the leadership.
func (s *fakeStream) grant(token int) {
	if strings.HasPrefix(s.path, "/v1/elections/") {
		s.grantLeadership(token, longTTL, longTTL)
	} else {
		s.grantLock(token, longTTL, longTTL)
	}
}

// deliver sends a signal, and waits until the program's handler has run. The thread that takes a signal does not sleep before
// that.
func (p *testProcess) deliver(sig syscall.Signal) {
	p.t.Helper()
	p.signal(sig)
	dir := "/proc/" + strconv.Itoa(p.programPID())
	testenv.Eventually(p.t, "the signal to be handled", func() bool {
		status, _ := os.ReadFile(dir + "/status")
		threads, _ := os.ReadDir(dir + "/task")
		return isClosed(p.exited) || strings.Contains(string(status), "ShdPnd:\t0000000000000000") &&
			!slices.ContainsFunc(threads, func(thread os.DirEntry) bool {
				id, _ := strconv.Atoi(thread.Name())
				return !inState(id, "S")
			})
	})
}

// childOf returns the PID of the only child of a process, or 0 if it has none.
func childOf(parent int) int {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		stat, _ := os.ReadFile(path)
		if regexp.MustCompile(fmt.Sprintf(`\) . %d `, parent)).Match(stat) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			return pid
		}
	}
	return 0
}

// leaveOrphan is a script for [inNamespaces]. Once $ALIVE.go exists, it leaves an orphan to the program, which is PID 1.
const leaveOrphan = `{
	until [ -e "$ALIVE.go" ]; do sleep 0.02; done
	orphan=$(sh -c '{ while kill -0 $$; do sleep 0.02; done; } >&- 2>&- & echo $!')
	while [ -e /proc/$orphan ]; do sleep 0.02; done
	echo reaped
} & exec "$@"`

// lifecycleEvent is a signal, or else the exit of an orphan.
type lifecycleEvent struct {
	name     string
	signal   syscall.Signal
	terminal bool     // the program has a controlling terminal
	ignored  bool     // the program starts with the signal ignored
	stops    []string // the commands that the event asks to stop
}

var lifecycleEvents = []lifecycleEvent{
	{name: "SIGTERM", signal: syscall.SIGTERM, stops: runAndElect},
	{name: "SIGINT", signal: syscall.SIGINT, stops: runAndElect},
	{name: "SIGQUIT", signal: syscall.SIGQUIT, stops: runAndElect},
	{name: "SIGHUP", signal: syscall.SIGHUP, stops: []string{"run"}},
	{name: "SIGHUP at a terminal", signal: syscall.SIGHUP, terminal: true, stops: runAndElect},
	{name: "SIGUSR1", signal: syscall.SIGUSR1},
	{name: "SIGUSR2", signal: syscall.SIGUSR2},
	{name: "SIGWINCH", signal: syscall.SIGWINCH, terminal: true},
	{name: "ignored SIGHUP", signal: syscall.SIGHUP, terminal: true, ignored: true},
	{name: "ignored SIGINT", signal: syscall.SIGINT, ignored: true},
	{name: "an orphan exits"},
}

// start starts the program in a state in which the event can happen.
func (e *lifecycleEvent) start(t *testing.T, verb string, args []string) *lifecycleCase {
	dir, err := os.MkdirTemp("", "") // the name of a test is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := &lifecycleCase{sidecar: newFakeSidecar(t), socket: filepath.Join(dir, "socket")}
	args = append([]string{verb, "nightly", "--ttl=1h", "--server=unix://" + c.socket}, args...)
	cmd := &exec.Cmd{}
	if e.signal == 0 {
		cmd = inNamespaces(t, leaveOrphan)
	} else if e.ignored {
		cmd = exec.Command("sh", "-c", fmt.Sprintf(`trap '' %d; exec "$@"`, e.signal), "sh")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // the test itself may have a terminal
	if e.terminal {
		c.testProcess, _ = startOnTerminalWith(t, cmd, c.sidecar, args...)
		c.log = c.out
	} else {
		c.testProcess = startSidelockWith(t, cmd, c.sidecar, args...)
	}
	return c
}

// happen makes the event happen, and waits until the program has seen it.
func (e *lifecycleEvent) happen(c *lifecycleCase) {
	if e.signal != 0 {
		c.deliver(e.signal)
		return
	}
	c.jobPID = childOf(c.programPID()) // that of unshare
	if err := os.WriteFile(c.fifo+".go", nil, 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.out.await(c.t, "reaped")
}

func TestLifecycle_EveryPhaseAndEvent_StopsOrContinues(t *testing.T) {
	t.Parallel()
	for _, phase := range phases {
		for _, verb := range phase.verbs {
			for _, event := range lifecycleEvents {
				t.Run(fmt.Sprintf("%s/%s/%s", verb, phase.name, event.name), func(t *testing.T) {
					t.Parallel()
					c := event.start(t, verb, phase.args)
					leave := phase.enter(c)
					event.happen(c)
					stopped := slices.Contains(event.stops, verb)
					leave(stopped)
					switch {
					case stopped && event.signal == syscall.SIGINT:
						c.wantExit(diedOfSIGINT)
					case phase.afterCommand, !stopped && phase.args != nil:
						c.wantExit(commandExitCode)
					case verb == "elect":
						c.wantExit(ExitOK)
					default:
						c.wantExit(ExitSignalBase + int(event.signal))
					}
					mustNotContain(t, c.log.String(), "goroutine")
				})
			}
		}
	}
}

// The hook delays the release, and no command is left to take the signal.
func TestElect_SIGQUITDuringFinalHook_DoesNotCampaignAgain(t *testing.T) {
	t.Parallel()
	// The early run of the hook has always started before the command is terminated.
	const hook = `--on-lost=[ -e "$ALIVE.early" ] || exec touch "$ALIVE.early"
		echo final; until [ -e "$ALIVE.go" ]; do sleep 0.02; done`
	s, p, h := startElect(t, append([]string{hook}, shellArgs("exec sleep 1000")...)...)
	h.grant(17)
	p.commandPID()
	h.send(`{"event":"lost","reason":"force_released"}`)
	p.log.await(t, "final")
	p.deliver(syscall.SIGQUIT)
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expectResign(t, s, h)
	p.wantExit(ExitOK)
}

func TestElect_SIGQUITWhileCommandIsTerminated_DoesNotCampaignAgain(t *testing.T) {
	t.Parallel()
	const script = `trap 'echo stopping' TERM; echo ready; until [ -e "$ALIVE.go" ]; do sleep 0.02; done`
	s, p, h := startElect(t, killAfterArgs(longKillAfter, script)...)
	h.grant(17)
	p.out.await(t, "ready")
	h.send(`{"event":"lost","reason":"force_released"}`)
	p.out.await(t, "stopping")
	p.deliver(syscall.SIGQUIT)
	if err := os.WriteFile(p.fifo+".go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expectResign(t, s, h)
	p.wantExit(ExitOK)
}

// Without the resignation, the successor would have to wait for the TTL if the sidecar is on another machine.
func TestElect_ReaderOfOutputExits_Resigns(t *testing.T) {
	t.Parallel()
	reading, writing, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	reading.Close()
	defer writing.Close()
	s := newFakeSidecar(t)
	p := startSidelockWith(t, &exec.Cmd{Stdout: writing}, s, "elect", "boss", "--ttl=1h")
	h := s.nextStream(t)
	h.grant(17)
	expectResign(t, s, h)
	p.wantExit(ExitFailed)
}
