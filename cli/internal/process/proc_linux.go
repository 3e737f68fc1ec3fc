package process

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
)

// canListProcesses reports whether /proc is mounted, and shows the PIDs that this process uses.
func canListProcesses() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

// listProcesses returns all visible processes by PID, or nil if /proc cannot be read.
func listProcesses() map[int]procInfo {
	if !canListProcesses() {
		return nil
	}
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
	return parseProcStat(pid, stat)
}

// Indexes of fields in /proc/PID/stat, counting from the state field.
const (
	procStatThreadsIndex   = 17
	procStatStartTimeIndex = 19
	procStatIgnoredIndex   = 30
)

// parseProcStat parses the contents of /proc/PID/stat, which have the form "pid (name) state ppid pgrp session …".
// The name may contain any character.
func parseProcStat(pid int, stat []byte) (procInfo, bool) {
	nameStart, nameEnd := bytes.IndexByte(stat, '(')+1, bytes.LastIndexByte(stat, ')')
	fields := bytes.Fields(stat[nameEnd+1:])
	if nameEnd < nameStart || len(fields) <= procStatIgnoredIndex {
		return procInfo{}, false
	}
	number := func(i int) uint64 {
		n, _ := strconv.ParseUint(string(fields[i]), 10, 64) // only a process that is gone has a negative ID
		return n
	}
	// The state is that of the main thread, which may have exited before the other threads.
	exited := (fields[0][0] == 'Z' || fields[0][0] == 'X') && number(procStatThreadsIndex) <= 1
	return procInfo{
		name:             string(stat[nameStart:nameEnd]),
		pid:              pid,
		parentPID:        int(number(1)),
		pgid:             int(number(2)),
		sessionID:        int(number(3)),
		alive:            !exited,
		stopped:          fields[0][0] == 'T' || fields[0][0] == 't',
		ignoresInterrupt: number(procStatIgnoredIndex)&(1<<(syscall.SIGINT-1)) != 0,
		ignoresSuspend:   number(procStatIgnoredIndex)&(1<<(syscall.SIGTSTP-1)) != 0,
		startTime:        number(procStatStartTimeIndex),
	}, true
}

// causeOfStop returns the signal because of which a process has stopped, given the signal s that has stopped it. A wrapper
// such as runuser blocks the terminal's stop signals, which therefore stay pending. When one of them has stopped its child,
// it sends itself SIGSTOP.
func causeOfStop(pid int, s syscall.Signal) syscall.Signal {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status") // without it, no signal is known to be pending
	_, rest, _ := bytes.Cut(status, []byte("\nShdPnd:\t"))
	mask, _, _ := bytes.Cut(rest, []byte("\n"))
	pending, _ := strconv.ParseUint(string(mask), 16, 64)
	for _, cause := range []syscall.Signal{syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGTSTP} {
		if s == syscall.SIGSTOP && pending&(1<<(cause-1)) != 0 {
			return cause
		}
	}
	return s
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
