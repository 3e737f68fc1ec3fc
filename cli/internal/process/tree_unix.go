//go:build unix

package process

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// noGroup replaces [Tree.PGID] once the group is empty. No process can have this ID, so a signal to it fails with ESRCH.
// Zero would not do, because kill(2) takes that to mean the caller's own group.
const noGroup = math.MaxInt32

const maxStopScans = 5

// Tree signals the processes of a command: its process group and, if the system lists its processes, all descendants.
// It must be used from only one goroutine.
type Tree struct {
	PGID       int                                   // equal to the command's PID until the group is found empty
	SendSignal func(pid int, s syscall.Signal) error // syscall.Kill, except in tests

	// root is the subreaper whose children, except for those that started before since, are the command's. It is this
	// process or one of its children.
	root  int
	since procInfo

	signalDenied   bool  // signaling the command or a descendant failed with EPERM
	backgroundJobs []int // processes that have ignored SIGINT, and have not had SIGTERM yet
}

// zombieGroupsDenySignals is true where a signal to a group of zombies fails with EPERM, so that the error says nothing
// about permissions. See killpg1 in XNU. It is a variable for tests.
var zombieGroupsDenySignals = runtime.GOOS == "darwin"

func (t *Tree) signal(pid int, s syscall.Signal) {
	if err := t.SendSignal(pid, s); pid > 0 || !zombieGroupsDenySignals {
		t.recordSignalError(err)
	}
}

func (t *Tree) signalGroup(s syscall.Signal) { t.signal(-t.PGID, s) }

// recordSignalError records whether sending a signal failed with EPERM. Other errors, such as for a process that has
// already exited, are ignored.
func (t *Tree) recordSignalError(err error) {
	t.signalDenied = t.signalDenied || errors.Is(err, syscall.EPERM)
}

// LacksSignalPermission reports whether this process is not permitted to signal the command or one of its descendants.
func (t *Tree) LacksSignalPermission() bool {
	t.signal(t.PGID, 0)
	return t.signalDenied
}

// groupExists reports whether the command's process group has a member, which may be a zombie. Otherwise it forgets the
// ID, which an unrelated process may get while other descendants are still running.
func (t *Tree) groupExists() bool {
	if errors.Is(t.SendSignal(-t.PGID, 0), syscall.ESRCH) {
		t.PGID = noGroup
	}
	return t.PGID != noGroup
}

// ResumeGroup sends SIGCONT to the command's process group.
func (t *Tree) ResumeGroup() { t.signalGroup(syscall.SIGCONT) }

// suspend stops all processes. A wrapper such as su stops itself, even after its resumption, if it has seen a stopped child,
// so each process gets time to stop before its children do.
func (t *Tree) suspend() {
	giveUpAt := time.Now().Add(suspendTimeout)
	for _, m := range t.running() {
		t.signal(m.pid, syscall.SIGSTOP)
		for p, _ := readProcess(m.pid); p.alive && !p.stopped && time.Now().Before(giveUpAt); p, _ = readProcess(m.pid) {
			time.Sleep(time.Millisecond)
		}
	}
	t.stop(t.runningPIDs)
}

// resume undoes suspend, so children come first.
func (t *Tree) resume() {
	for _, m := range slices.Backward(t.running()) {
		t.signal(m.pid, syscall.SIGCONT)
	}
	t.ResumeGroup()
}

// terminate sends SIGTERM, followed by SIGCONT so that a stopped process can handle it.
func (t *Tree) terminate(pid int) {
	t.signal(pid, syscall.SIGTERM)
	t.signal(pid, syscall.SIGCONT)
}

// Terminate sends SIGTERM and SIGCONT to all processes. It leaves it to a nested supervisor to resume its own command,
// whose lock may have been lost.
func (t *Tree) Terminate() {
	members := t.running() // on a kernel without subreapers, a process cannot be found once its parent has exited
	t.terminate(-t.PGID)
	for _, m := range members {
		switch {
		case m.pgid == t.PGID:
		case m.nested:
			t.signal(m.pid, syscall.SIGTERM)
		default:
			t.terminate(m.pid)
		}
	}
}

// TerminateLeftovers sends SIGTERM and SIGCONT to the processes other than the command itself. If groupInterrupted is
// true, the command's process group has had SIGINT, so of its members only the background jobs get them. It skips the
// processes of a nested supervisor, which passes its own signal on to them.
func (t *Tree) TerminateLeftovers(groupInterrupted bool) {
	members := t.running() // decide first, because a process that handles the signal may start others to clean up
	commandRuns := slices.ContainsFunc(members, func(m member) bool { return m.pid == t.PGID })
	wholeGroup := !groupInterrupted && !commandRuns
	for _, m := range members {
		switch inGroup := m.pgid == t.PGID; {
		case m.nested, m.pid == t.PGID, inGroup && wholeGroup:
		case !inGroup || !groupInterrupted:
			t.terminate(m.pid)
		case m.ignoresInterrupt:
			t.backgroundJobs = append(t.backgroundJobs, m.pid)
		}
	}
	if wholeGroup {
		t.terminate(-t.PGID)
	}
	t.TerminateBackgroundJobs()
}

// TerminateBackgroundJobs terminates the processes that TerminateLeftovers has found to ignore SIGINT, as a script's jobs
// behind & do. Those with an ancestor that has received the signal, such as the workers of a pool, are left to that
// ancestor, so the caller must repeat the call in case it exits first. No process is signaled twice.
func (t *Tree) TerminateBackgroundJobs() {
	if len(t.backgroundJobs) == 0 {
		return
	}
	var deferred []int
	for _, m := range t.running() {
		switch {
		case !slices.Contains(t.backgroundJobs, m.pid):
		case m.ancestorTakesInterrupt:
			deferred = append(deferred, m.pid)
		default:
			t.terminate(m.pid)
		}
	}
	t.backgroundJobs = deferred
}

// Kill sends SIGKILL to all processes. It stops them first, because one may be a client whose death releases the lock
// under which others work.
func (t *Tree) Kill() {
	for _, target := range t.stop(t.killTargets) {
		t.signal(target, syscall.SIGKILL)
	}
}

// stop sends SIGSTOP to the process group and to the targets that list returns, and returns all of these. A process may
// fork before the signal arrives, so stop repeats until two scans in a row find nothing new to stop. It gives up after
// maxStopScans, so that one process that keeps eluding it cannot protect the others.
func (t *Tree) stop(list func() []int) []int {
	t.signalGroup(syscall.SIGSTOP)
	stopped := map[int]bool{-t.PGID: true}
	for scans, emptyScans := 0, 0; scans < maxStopScans && emptyScans < 2; scans++ {
		emptyScans++
		for _, target := range list() {
			if stopped[target] {
				continue
			}
			err := t.SendSignal(target, syscall.SIGSTOP)
			t.recordSignalError(err)
			if err == nil {
				stopped[target] = true
				emptyScans = 0
			}
		}
	}
	return slices.Collect(maps.Keys(stopped))
}

// runningPIDs returns the PIDs of the running processes.
func (t *Tree) runningPIDs() (pids []int) {
	for _, m := range t.running() {
		pids = append(pids, m.pid)
	}
	return pids
}

// killTargets returns the running processes and, as negative numbers, the groups that contain only the command's
// processes. A scan finds only the zombies of a chain of short-lived processes, but a signal to their group reaches it.
func (t *Tree) killTargets() (targets []int) {
	others := listProcesses()
	groups := map[int]bool{}
	for _, m := range t.members(others) {
		if !m.isShim() {
			delete(others, m.pid)
			groups[m.pgid] = true
			if m.alive {
				targets = append(targets, m.pid)
			}
		}
	}
	for _, p := range others {
		delete(groups, p.pgid)
	}
	for pgid := range groups {
		if pgid > 1 { // kill(2) gives 0 and -1 other meanings
			targets = append(targets, -pgid)
		}
	}
	return targets
}

// remains says what is left of a command's processes. It never increases.
type remains int32

const (
	remainsWork    remains = iota // a process in the command's session
	remainsDaemons                // only processes in other sessions, or that this process cannot see
	remainsNothing
)

// survey returns what remains. Only the root may call it, and it must not reap meanwhile: a scan can miss a chain of
// short-lived processes, but not the zombies that it leaves with the root.
func (t *Tree) survey() remains {
	groupExists := t.groupExists()
	result, groupSeen, session := remainsNothing, false, ownSession()
	for _, m := range t.members(listProcesses()) {
		groupSeen = groupSeen || m.pgid == t.PGID
		switch {
		case !m.alive && m.parentPID != t.root: // its parent may never reap it
		case m.sessionID == session:
			return remainsWork
		default:
			result = remainsDaemons
		}
	}
	if groupExists && !groupSeen {
		return remainsWork
	}
	return result
}

// HasNestedSupervisor reports whether one of the command's processes is a supervisor.
func (t *Tree) HasNestedSupervisor() bool {
	return slices.ContainsFunc(t.running(), func(m member) bool { return m.supervisor })
}

// HasOtherSession reports whether one of the command's processes runs in another session.
func (t *Tree) HasOtherSession() bool {
	session := ownSession()
	return slices.ContainsFunc(t.running(), func(m member) bool { return m.sessionID != session })
}

// ownSession does not read /proc, because QEMU's user mode makes up a process's own entry, with session 0.
func ownSession() int {
	id, _ := unix.Getsid(0) // cannot fail for this process
	return id
}

// DescribeRemainingProcesses names the first few of the command's remaining processes, or else their group. The result may
// contain unprintable characters.
func (t *Tree) DescribeRemainingProcesses() string {
	const maxNames = 5
	var names []string
	for _, m := range t.members(listProcesses()) {
		if m.alive {
			names = append(names, fmt.Sprintf("%s (pid %d)", m.name, m.pid))
		}
	}
	switch {
	case len(names) > maxNames:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	case len(names) > 0:
		return strings.Join(names, ", ")
	case t.PGID == noGroup:
		return "short-lived or hidden processes"
	}
	return fmt.Sprintf("process group %d", t.PGID)
}
