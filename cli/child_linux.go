package cli

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// waitTarget returns the PID argument for wait4, which is -1 for any child. After adoptOrphans, orphaned descendants
// become children of this process and remain zombies until it reaps them. `run` and `elect` start no other process,
// so os/exec does not lose an exit status.
func waitTarget(*childProcess) int { return -1 }

// adoptOrphans makes this process the subreaper of its descendants, so that escapedPIDs can find all of the command's
// processes. If the kernel does not allow that, escapedPIDs still finds those whose parent is alive.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// escapedPIDs returns the command's live processes that have left its process group, as those started by timeout(1)
// or by a shell with set -m do. Processes in their own session are excluded because they detached deliberately.
func (ch *childProcess) escapedPIDs() []int {
	session, err := unix.Getsid(0)
	if err != nil {
		return nil
	}
	var found []int
	procs := listProcesses()
	for pid, p := range procs {
		if p.alive && p.session == session && p.pgid != ch.pgid && ch.ownsProcess(pid, procs) {
			found = append(found, pid)
		}
	}
	return found
}

// ownsProcess reports whether pid is the command or one of its descendants. This process may have unrelated children,
// because a container's entry point may start some before it execs sidelock.
func (ch *childProcess) ownsProcess(pid int, procs map[int]procInfo) bool {
	for range procs { // bounded, because reused PIDs can form a cycle
		switch parent := procs[pid].parent; {
		case pid == ch.pgid:
			return true
		case parent == 0:
			return false
		case parent == os.Getpid():
			return ch.hasMarkerEnv(pid)
		default:
			pid = parent
		}
	}
	return false
}

// hasMarkerEnv reports whether the process was started with the command's value of [heldVar], which identifies the
// grant.
func (ch *childProcess) hasMarkerEnv(pid int) bool {
	environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return err == nil && slices.ContainsFunc(ch.cmd.Env, func(pair string) bool {
		return strings.HasPrefix(pair, heldVar+"=") && bytes.Contains(environ, []byte(pair))
	})
}

// noneEscaped reports whether escapedPIDs finds no process, and reaps any zombies that the command left behind. It
// must be called only after the command has exited, when ch.wait is no longer running.
func (ch *childProcess) noneEscaped() bool {
	if unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == unix.ECHILD {
		return true // no children at all, the usual case
	}
	for range 2 { // scan twice, as in onlyZombies
		if len(ch.escapedPIDs()) > 0 {
			return false
		}
	}
	for pid, p := range listProcesses() {
		if !p.alive && p.parent == os.Getpid() {
			_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
		}
	}
	return true
}

// onlyZombies reports whether a process group contains no live process. Zombies remain forever in a container whose
// init process does not reap them.
func onlyZombies(group int) bool {
	for range 2 { // the second scan finds a process that was forked during the first
		procs := listProcesses()
		if len(procs) == 0 {
			return false
		}
		for _, p := range procs {
			if p.alive && p.pgid == group {
				return false
			}
		}
	}
	return true
}

// procInfo holds the parent, process group and session of a process.
type procInfo struct {
	parent, pgid, session int
	alive                 bool // not a zombie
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
		stat, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue // the process has exited
		}
		if p, ok := parseProcStat(stat); ok {
			procs[pid] = p
		}
	}
	return procs
}

// threadsField is the index of the thread count in /proc/PID/stat, counting from the state field.
const threadsField = 17

// parseProcStat parses the contents of /proc/PID/stat, which have the form "pid (name) state ppid pgrp session …".
// The name may contain any character.
func parseProcStat(stat []byte) (procInfo, bool) {
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) <= threadsField {
		return procInfo{}, false
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(string(fields[i])) // the kernel writes valid numbers
		return n
	}
	// The state is that of the main thread, which may have exited before the other threads.
	exited := (fields[0][0] == 'Z' || fields[0][0] == 'X') && number(threadsField) <= 1
	return procInfo{parent: number(1), pgid: number(2), session: number(3), alive: !exited}, true
}

// childAttributes starts a child in its own process group. The group can then be terminated as a whole, and Ctrl-C
// reaches it only once, through this process. The kernel kills the child when the *thread* that started it exits, so
// the caller must keep that thread alive.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
