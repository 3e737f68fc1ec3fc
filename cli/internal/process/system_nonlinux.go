//go:build unix && !linux

package process

import (
	"os"
	"syscall"
)

// Unix systems other than Linux do not reveal which processes have left the command's process group, so only the group
// is terminated.

func executable() (string, error) { return os.Executable() }

func nameShim() {}

func adoptOrphans() bool { return false }

func killGroupAtExit(int) {}

func canListProcesses() bool { return false }

func listProcesses() map[int]procInfo { return nil }

func readProcess(int) (procInfo, bool) { return procInfo{}, false }

func causeOfStop(_ int, s syscall.Signal) syscall.Signal { return s }

func MarkAsSupervisor() (unmark func()) { return func() {} }

func isSupervisor(int) bool { return false }

func isUnderNestedSupervisor(int) bool { return false }

// GroupHasOnlyZombies always returns false, because init reaps zombies promptly on systems other than Linux.
func GroupHasOnlyZombies(int) bool { return false }

// NewGroupAttr returns the attributes that start a child in its own process group. The child and its
// descendants can then be signaled together. The terminal does not send Ctrl-C to that process group, so the
// child receives it only once, when this process forwards it.
//
// Unlike on Linux, the kernel does not kill the child if this process is killed.
func NewGroupAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func shimAttr() *syscall.SysProcAttr { return NewGroupAttr() }

func interruptGroup(pgid int) {
	if pgid > 1 { // kill(2) takes -1 to mean all processes
		_ = syscall.Kill(-pgid, syscall.SIGINT) // the group may be gone
	}
}
