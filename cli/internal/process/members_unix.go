//go:build unix

package process

import (
	"cmp"
	"maps"
	"os"
	"slices"
)

// procInfo describes a process.
type procInfo struct {
	name                            string
	pid, parentPID, pgid, sessionID int
	alive                           bool // not a zombie
	stopped                         bool
	ignoresInterrupt                bool   // SIGINT has no effect
	ignoresSuspend                  bool   // SIGTSTP has no effect
	startTime                       uint64 // in clock ticks since the boot
}

func (p procInfo) isShim() bool { return p.name == shimName }

func (p procInfo) startedBefore(other procInfo) bool {
	return cmp.Or(cmp.Compare(p.startTime, other.startTime), cmp.Compare(p.pid, other.pid)) < 0
}

// member is one of a command's processes.
type member struct {
	procInfo
	supervisor             bool // it is a nested `run` or `elect`
	nested                 bool // it descends from such a supervisor, or from its shim
	ancestorTakesInterrupt bool // one of its ancestors among the members does not ignore SIGINT
}

// members returns the command's processes among procs, including zombies, with each parent before its children.
//
// It omits what a nested supervisor or its shim runs in other sessions, because that includes the --on-lost hook, which
// must finish. They stop the rest of it themselves. If both die, it all becomes this tree's.
func (t *Tree) members(procs map[int]procInfo) (found []member) {
	pids := slices.Sorted(maps.Keys(procs))
	children := map[int][]int{}
	for _, pid := range pids {
		children[procs[pid].parentPID] = append(children[procs[pid].parentPID], pid)
	}
	visited := map[int]bool{os.Getpid(): true} // reused PIDs can form a cycle
	var visit func(m member)
	visit = func(m member) {
		if visited[m.pid] {
			return
		}
		visited[m.pid] = true
		m.supervisor = m.alive && isSupervisor(m.pid)
		found = append(found, m)
		child := member{
			nested:                 m.nested || m.supervisor || m.isShim(),
			ancestorTakesInterrupt: m.ancestorTakesInterrupt || !m.ignoresInterrupt,
		}
		for _, pid := range children[m.pid] {
			if child.procInfo = procs[pid]; !child.nested || child.sessionID == m.sessionID {
				visit(child)
			}
		}
	}
	if t.root == os.Getpid() || procs[t.root].parentPID == os.Getpid() { // otherwise its PID may have been reused
		for _, pid := range children[t.root] {
			if !procs[pid].startedBefore(t.since) {
				visit(member{procInfo: procs[pid]})
			}
		}
	}
	for _, pid := range pids { // on a kernel without subreapers, orphans go to init
		if pid == t.PGID || procs[pid].pgid == t.PGID {
			visit(member{procInfo: procs[pid]})
		}
	}
	return found
}

// running returns the members that may be signaled. A nested shim may not: it acts when its supervisor is killed.
func (t *Tree) running() []member {
	return slices.DeleteFunc(t.members(listProcesses()), func(m member) bool { return !m.alive || m.isShim() })
}
