//go:build unix

package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/cli/internal/process"
	"github.com/sidelock/sidelock/client"
)

// scenario describes a command and what happens to it.
type scenario struct {
	Policy
	steps        []string // keys of actions; one happens every stepInterval
	lateStep     string   // happens lateBy after the last of the steps
	lateBy       time.Duration
	leftover     bool // the command has a "child" in its process group, and an "escaped" one outside it
	daemon       bool // the leftovers are in another session
	ignoresTerm  bool
	otherUser    bool
	hookTakes    time.Duration // 0 if there is no hook
	hookErr      error
	transferTime time.Duration // until the deadline of a transfer; by default, that precedes the timeout
	namingTakes  time.Duration // how long DescribeRemainingProcesses takes
}

const (
	stepInterval = 1003 * time.Millisecond // never coincides with a timer of the supervisor
	signalDelay  = 7 * time.Millisecond    // from a fatal signal to the exit
)

var testPolicy = Policy{
	KillAfter:        2 * time.Second,
	KillSafetyMargin: 200 * time.Millisecond,
	Linger:           2500 * time.Millisecond,
	Timeout:          4100 * time.Millisecond,
	StoppedTimeout:   time.Second,
}

var actions = map[string]func(*world){
	"exit 0":         func(w *world) { w.exit(process.ExitStatus{}) },
	"exit 3":         func(w *world) { w.exit(process.ExitStatus{Code: 3}) },
	"crash":          func(w *world) { w.exit(process.ExitStatus{Code: 139, Signal: "SIGSEGV"}) },
	"leftover exits": (*world).endLeftover,
	"SIGTERM":        func(w *world) { w.stopSignals <- syscall.SIGTERM },
	"SIGINT":         func(w *world) { w.stopSignals <- syscall.SIGINT },
	"timeout(1)": func(w *world) {
		w.stopSignals <- syscall.SIGTERM
		w.after(99*time.Millisecond, func(w *world) { w.stopSignals <- syscall.SIGTERM })
	},
	"die of SIGHUP": func(w *world) { w.exit(process.ExitStatus{Code: 129, Signal: "SIGHUP"}) },
	"SIGHUP":        func(w *world) { w.otherSignals <- syscall.SIGHUP },
	"SIGWINCH":      func(w *world) { w.otherSignals <- syscall.SIGWINCH },
	"SIGSTOP":       func(w *world) { w.stop = 1 },
	"Ctrl-Z": func(w *world) {
		if w.Kind == Service || w.hookTakes > 0 { // otherwise the test process would be suspended
			w.suspendSignals <- syscall.SIGTSTP
		}
	},
	"not renewed":    func(w *world) { w.lose(lossReasonDeadline, 1500*time.Millisecond) },
	"expired":        func(w *world) { w.lose("expired", 0) },
	"force-released": func(w *world) { w.lose("force_released", time.Minute) },
	"transferred":    func(w *world) { w.lose(lossReasonTransferred, cmp.Or(w.transferTime, 3*time.Second)) },
}

// world simulates the grant, the processes and the hook of a scenario. Its times count from the command's start.
type world struct {
	scenario
	start                                     time.Time
	ctx                                       context.Context
	cancel                                    context.CancelCauseFunc
	exited                                    chan process.ExitStatus
	stopSignals, otherSignals, suspendSignals chan os.Signal

	mu                 sync.Mutex
	status             *process.ExitStatus
	stop               uint64
	lostAt, deadline   time.Duration
	lastExitAt         time.Duration
	hookStarts         []time.Duration
	hooksRunning       int
	terminated, killed time.Duration // when the signal was first sent, or 0
	leftoversSignaled  bool
	signals            map[string][]string // by process; SIGKILL appears once
	messages           []string
}

func newWorld(sc scenario) *world {
	w := &world{
		scenario:       sc,
		start:          time.Now(),
		deadline:       time.Hour,
		exited:         make(chan process.ExitStatus, 1),
		signals:        map[string][]string{},
		stopSignals:    make(chan os.Signal, 2*len(sc.steps)),
		otherSignals:   make(chan os.Signal, len(sc.steps)),
		suspendSignals: make(chan os.Signal, len(sc.steps)),
	}
	w.ctx, w.cancel = context.WithCancelCause(context.Background())
	for i, step := range sc.steps {
		w.after(time.Duration(i+1)*stepInterval, actions[step])
	}
	if sc.lateStep != "" {
		w.after(time.Duration(len(sc.steps))*stepInterval+sc.lateBy, actions[sc.lateStep])
	}
	return w
}

// simulate supervises the scenario's command on a fake clock.
func simulate(t *testing.T, sc scenario) (w *world, result Result) {
	synctest.Test(t, func(*testing.T) {
		w = newWorld(sc)
		s := &supervisor{name: "job", processes: w, exited: w.exited}
		s.Config = Config{Policy: sc.Policy, Grant: w, Printf: w.printf, FeedWatchdog: func(context.Context) {},
			Lifecycle: &process.Lifecycle{Stop: w.stopSignals, Forwarded: w.otherSignals, Suspend: w.suspendSignals}}
		if sc.hookTakes > 0 {
			s.runHook = w.runHook
		}
		result = s.supervise()
	})
	return w, result
}

func (w *world) now() time.Duration { return time.Since(w.start) }

func (w *world) lock() (unlock func()) {
	w.mu.Lock()
	return w.mu.Unlock
}

func (w *world) after(d time.Duration, action func(*world)) {
	time.AfterFunc(d, func() {
		defer w.lock()()
		action(w)
	})
}

func (w *world) exit(status process.ExitStatus) {
	if w.status == nil {
		w.status, w.lastExitAt = &status, w.now()
		w.exited <- status
	}
}

func (w *world) endLeftover() {
	if w.leftover {
		w.leftover, w.lastExitAt = false, w.now()
	}
}

func (w *world) lose(reason string, validFor time.Duration) {
	if w.lostAt == 0 {
		w.lostAt, w.deadline = w.now(), w.now()+validFor
		w.cancel(&client.LostError{Reason: reason})
	}
}

func (w *world) runHook(time.Duration) error {
	w.mu.Lock()
	w.hookStarts = append(w.hookStarts, w.now())
	w.hooksRunning++
	w.mu.Unlock()
	time.Sleep(w.hookTakes)
	defer w.lock()()
	w.hooksRunning--
	return w.hookErr
}

func (w *world) printf(format string, args ...any) {
	defer w.lock()()
	w.messages = append(w.messages, fmt.Sprintf(format, args...))
}

// deliver records a signal for those of the processes that are running.
func (w *world) deliver(signal string, processes ...string) {
	defer w.lock()()
	for _, name := range processes {
		if name == "command" && w.status == nil || name != "command" && w.leftover {
			w.signals[name] = append(w.signals[name], fmt.Sprint(signal, " ", w.now().Round(100*time.Millisecond)))
		}
	}
}

func (w *world) Signal(sig os.Signal) {
	switch sig {
	case syscall.SIGINT:
		w.deliver("SIGINT", "command", "child")
	case syscall.SIGTERM, syscall.SIGHUP:
		w.deliver(process.StopSignalNames[sig], "command")
	}
	if (sig == syscall.SIGTERM || sig == syscall.SIGINT) && !w.ignoresTerm {
		w.after(signalDelay, func(w *world) { w.exit(process.ExitStatus{}) })
	}
}

func (w *world) TerminateCommand() { w.Signal(syscall.SIGTERM) }

func (w *world) TerminateLeftovers(groupInterrupted bool) {
	w.leftoversSignaled = true
	w.deliver("SIGTERM", "escaped")
	if !groupInterrupted {
		w.deliver("SIGTERM", "child")
	}
	if !w.ignoresTerm {
		w.after(signalDelay, (*world).endLeftover)
	}
}

func (w *world) Terminate() {
	w.terminated = cmp.Or(w.terminated, w.now())
	w.deliver("SIGTERM", "command", "child", "escaped")
	if !w.ignoresTerm {
		w.exitAll(process.ExitStatus{})
	}
}

func (w *world) Kill() {
	if w.killed == 0 {
		w.killed = w.now()
		w.deliver("SIGKILL", "command", "child", "escaped")
	}
	w.exitAll(process.ExitStatus{Code: 137, Signal: "SIGKILL"})
}

func (w *world) DescribeRemainingProcesses() string {
	time.Sleep(w.namingTakes)
	return "child, escaped"
}

func (w *world) exitAll(status process.ExitStatus) {
	w.after(signalDelay, func(w *world) {
		w.endLeftover()
		w.exit(status)
	})
}

func (w *world) OnlyDaemonsRemain() bool {
	defer w.lock()()
	return w.status != nil && (!w.leftover || w.daemon)
}

func (w *world) Context() context.Context     { return w.ctx }
func (w *world) UntilDeadline() time.Duration { defer w.lock()(); return max(0, w.deadline-w.now()) }
func (w *world) AllExited() bool              { defer w.lock()(); return w.status != nil && !w.leftover }
func (w *world) CurrentStop() uint64          { defer w.lock()(); return w.stop }
func (w *world) TerminateBackgroundJobs()     {}
func (w *world) LacksSignalPermission() bool  { return w.otherUser }
func (w *world) HasNestedSupervisor() bool    { return false }
func (w *world) HasOtherSession() bool        { return false }
func (w *world) ResumeGroup()                 {}
