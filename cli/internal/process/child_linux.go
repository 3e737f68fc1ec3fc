package process

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// waitPIDArgument returns the PID argument for wait4. On Linux it is -1, which means any child.
//
// After adoptOrphans, the command's orphaned descendants become children of this process, and they remain zombies
// unless this process reaps them. Waiting for any child does not take an exit status away from os/exec, because
// `run` and `elect` start no unrelated processes.
func waitPIDArgument(*Child) int { return -1 }

// adoptOrphans makes this process a subreaper: a descendant whose parent exits becomes a child of this process
// instead of init. That lets pidsOutsideGroup find all of the command's processes. If the kernel rejects the request,
// pidsOutsideGroup finds only the processes whose parent is still running.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// hasChildren reports whether this process may have a child, either running or a zombie.
func hasChildren() bool {
	return unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != unix.ECHILD
}

// listPreexisting returns the value for [Child.preexisting]. It must be called before the command starts.
func listPreexisting() map[int]string {
	if !hasChildren() {
		return nil // every future descendant is the command's
	}
	startTimes := map[int]string{}
	for pid, p := range listProcesses() {
		startTimes[pid] = p.startTime
	}
	return startTimes
}

// pidsOutsideGroup returns the running descendants of the command that have left its process group. A signal to the group
// does not reach them. timeout(1) and shells with set -m create such processes. Processes that have started their own
// session (setsid) are excluded, because they detached deliberately.
func (ch *Child) pidsOutsideGroup() []int {
	session, err := unix.Getsid(0)
	if err != nil {
		return nil
	}
	var found []int
	procs := listProcesses()
	for pid, p := range procs {
		if p.alive && p.sessionID == session && p.pgid != ch.PGID && ch.isSelfOrDescendant(pid, procs) {
			found = append(found, pid)
		}
	}
	return found
}

// remainingProcessNames returns the name and PID of each running process of the command, ordered by PID.
func (ch *Child) remainingProcessNames() []string {
	var names []string
	escaped, procs := ch.pidsOutsideGroup(), listProcesses()
	for _, pid := range slices.Sorted(maps.Keys(procs)) {
		if p := procs[pid]; p.alive && (p.pgid == ch.PGID || slices.Contains(escaped, pid)) {
			names = append(names, fmt.Sprintf("%s (pid %d)", p.name, pid))
		}
	}
	return names
}

// isSelfOrDescendant reports whether pid is the command or one of its descendants, by following the chain of parents.
//
// The chain of an orphan leads straight to this process, and the kernel does not record where the orphan came from. It
// counts as the command's unless its process group predates the command, like that of a helper that a container's entry
// point started before it execed sidelock. The environment is no evidence, because a process can replace it.
func (ch *Child) isSelfOrDescendant(pid int, procs map[int]procInfo) bool {
	for range procs { // bounded, because reused PIDs can form a cycle
		switch parent := procs[pid].parentPID; {
		case pid == ch.PGID:
			return true
		case parent == 0:
			return false
		case parent == os.Getpid():
			return !ch.groupHasPreexisting(procs[pid].pgid, procs)
		default:
			pid = parent
		}
	}
	return false
}

// groupHasPreexisting reports whether a process group contains a process that was running before the command started.
func (ch *Child) groupHasPreexisting(pgid int, procs map[int]procInfo) bool {
	for pid, startTime := range ch.preexisting {
		if p := procs[pid]; p.pgid == pgid && p.startTime == startTime {
			return true
		}
	}
	return false
}

// escapedProcessesExited reports whether pidsOutsideGroup finds no process, and reaps any zombies that the command left
// behind. It must be called only after the command has exited, when ch.wait is no longer running.
func (ch *Child) escapedProcessesExited() bool {
	if !hasChildren() {
		return true
	}
	for range 2 { // scan twice, as in GroupHasOnlyZombies
		if len(ch.pidsOutsideGroup()) > 0 {
			return false
		}
	}
	procs := listProcesses()
	zombieGroups := map[int]bool{}
	for pid, p := range procs {
		if !p.alive && p.sessionID == procs[os.Getpid()].sessionID && ch.isSelfOrDescendant(pid, procs) {
			zombieGroups[p.pgid] = true
		}
	}
	for pgid := range zombieGroups {
		_, hasLeader := procs[pgid]
		foreign := pgid == syscall.Getpgrp() || hasLeader && !ch.isSelfOrDescendant(pgid, procs)
		if !foreign && !ch.finishGroup(pgid) {
			return false
		}
	}
	for pid, p := range procs {
		if !p.alive && p.parentPID == os.Getpid() {
			_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
		}
	}
	return true
}

// interruptGroup sends SIGINT to a process group, if it still exists. kill(2) cannot address group 1, which is that of a
// container's entry point, because it takes -1 to mean all processes. Its members are signaled one by one, except for
// this process, which would not live to signal the rest.
func interruptGroup(pgid int) {
	if pgid != 1 {
		_ = syscall.Kill(-pgid, syscall.SIGINT)
		return
	}
	procs := listProcesses()
	for _, pid := range slices.Sorted(maps.Keys(procs)) { // a shell must get the signal before its child dies of it
		if procs[pid].pgid == pgid && pid != os.Getpid() {
			_ = syscall.Kill(pid, syscall.SIGINT)
		}
	}
}

// GroupHasOnlyZombies reports whether a process group contains no live process. Zombies remain forever in a container
// whose init process does not reap them.
func GroupHasOnlyZombies(pgid int) bool {
	for range 2 { // the second scan finds a process that was forked during the first
		procs := listProcesses()
		if len(procs) == 0 {
			return false
		}
		for _, p := range procs {
			if p.alive && p.pgid == pgid {
				return false
			}
		}
	}
	return true
}

// procInfo holds the name, parent, process group and session of a process.
type procInfo struct {
	name                       string
	parentPID, pgid, sessionID int
	alive                      bool   // not a zombie
	startTime                  string // distinguishes processes that have had the same PID
}

// listProcesses returns all visible processes by PID, or nil if /proc cannot be read.
func listProcesses() map[int]procInfo {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	names, err := proc.Readdirnames(-1)
	if err != nil {
		return nil
	}
	procs := map[int]procInfo{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		if p, ok := readProcess(pid); ok {
			procs[pid] = p
		}
	}
	return procs
}

// readProcess returns information about a process, or false if it is gone.
func readProcess(pid int) (procInfo, bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return procInfo{}, false
	}
	return parseProcStat(stat)
}

// Indexes of fields in /proc/PID/stat, counting from the state field.
const (
	procStatThreadsIndex   = 17
	procStatStartTimeIndex = 19
)

// parseProcStat parses the contents of /proc/PID/stat, which have the form "pid (name) state ppid pgrp session …".
// The name may contain any character.
func parseProcStat(stat []byte) (procInfo, bool) {
	nameStart, nameEnd := bytes.IndexByte(stat, '(')+1, bytes.LastIndexByte(stat, ')')
	fields := bytes.Fields(stat[nameEnd+1:])
	if nameEnd < nameStart || len(fields) <= procStatStartTimeIndex {
		return procInfo{}, false
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(string(fields[i])) // the kernel writes valid numbers
		return n
	}
	// The state is that of the main thread, which may have exited before the other threads.
	exited := (fields[0][0] == 'Z' || fields[0][0] == 'X') && number(procStatThreadsIndex) <= 1
	return procInfo{
		name:      string(stat[nameStart:nameEnd]),
		parentPID: number(1),
		pgid:      number(2),
		sessionID: number(3),
		alive:     !exited,
		startTime: string(fields[procStatStartTimeIndex]),
	}, true
}

// NewGroupAttr returns the attributes that start a child in its own process group. The child and its
// descendants can then be signaled together. The terminal does not send Ctrl-C to that process group, so the
// child receives it only once, when this process forwards it.
//
// The attributes also make the kernel kill the child when the *thread* that started it exits, so the caller must
// keep that thread alive.
func NewGroupAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
