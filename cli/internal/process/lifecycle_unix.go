//go:build unix

package process

import (
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// catchSupervisorSignals sends the signals that a command may be meant to get to forwardable. It sends those that suspend
// a job to suspend: SIGTSTP for Ctrl-Z, and SIGTTIN if another process of a background pipeline reads from the terminal.
//
// On Linux, an ignored SIGTSTP remains ignored, both here and in the command. A shell ignores it in $(…), which it cannot
// resume. An ignored SIGTTIN does not, because the command could then never ask for the terminal.
func catchSupervisorSignals(forwardable, suspend chan<- os.Signal) {
	notify(forwardable, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH)
	catch(syscall.SIGPIPE) // a write to a closed stream must not kill this process while it holds a grant
	signal.Ignore(syscall.SIGTTOU)
	if CanSuspend() {
		signal.Notify(suspend, syscall.SIGTTIN)
		if !ignoresSIGTSTP() {
			signal.Notify(suspend, syscall.SIGTSTP)
		}
	}
}

// catch discards signals. Unlike an ignored signal, a caught one has its default action in a child.
func catch(signals ...os.Signal) { notify(make(chan os.Signal, 1), signals...) }

// ignoresSIGTSTP asks the kernel, because signal.Ignored does not know the inherited action of a job control signal.
func ignoresSIGTSTP() bool {
	self, _ := readProcess(os.Getpid())
	return self.ignoresSuspend && canListProcesses()
}

// catchSIGTTOU keeps the children that start before the call of ignoreAgain from inheriting an ignored SIGTTOU.
//
// A supervisor ignores that signal at all other times. With stty tostop, the kernel sends it to a background process that
// writes to the terminal, so a message would suspend a process that has to stop its command in time.
func catchSIGTTOU() (ignoreAgain func()) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTTOU)
	return func() { signal.Ignore(syscall.SIGTTOU) }
}

func hasControllingTerminal() bool {
	terminal := OpenJobControl(nil)
	defer terminal.Close()
	return terminal.tty != nil
}

// reaper waits for all children of a supervisor: the shim, the hook, and the orphans that it adopts as a subreaper or as
// PID 1, which would otherwise remain zombies.
type reaper struct {
	mu         sync.Mutex // held while reaping, and by those who must keep zombies in place
	shimPID    int        // 0 if there is no shim
	shimExited chan struct{}
}

func (r *reaper) start() {
	childChanged := make(chan os.Signal, 1)
	signal.Notify(childChanged, syscall.SIGCHLD)
	go r.run(childChanged)
}

// run reaps until childChanged is closed. It starts right away, because a process inherits zombies across exec.
func (r *reaper) run(childChanged <-chan os.Signal) {
	for open := true; open; _, open = <-childChanged {
		r.mu.Lock()
		r.reapLocked()
		r.mu.Unlock()
	}
}

// reapLocked reaps the children that have exited, and resumes the shim if someone has stopped it.
func (r *reaper) reapLocked() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case pid <= 0:
			return
		case pid != r.shimPID:
		case isStopped(status):
			_ = syscall.Kill(pid, syscall.SIGCONT)
		default:
			r.shimPID = 0
			close(r.shimExited)
		}
	}
}

// startShim calls [startShim], and closes exited once that process is reaped. It also describes the process, which is
// possible only until then.
func (r *reaper) startShim(env []string, stdio Stdio, exited chan struct{}) (procInfo, *os.File, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	shim, socket, err := startShim(env, stdio)
	if err != nil {
		return procInfo{}, nil, err
	}
	defer func() { _ = shim.Release() }()
	r.shimPID, r.shimExited = shim.Pid, exited
	info, _ := readProcess(shim.Pid) // without /proc, only the PID is needed
	info.pid = shim.Pid
	return info, socket, nil
}

// survey reaps, and then calls [Tree.survey] for a tree whose root is this process.
func (r *reaper) survey(orphans *Tree) remains {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reapLocked()
	return orphans.survey()
}
