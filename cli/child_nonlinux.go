//go:build unix && !linux

package cli

import "syscall"

// Unix systems other than Linux do not reveal which processes have left the command's process group, so only the group
// is terminated.

func waitPIDArgument(ch *childProcess) int { return ch.pgid }

func adoptOrphans() {}

func markAsSupervisor() (unmark func()) { return func() {} }

func (*childProcess) hasNestedSupervisor() bool { return false }

func isUnderNestedSupervisor(int) bool { return false }

func listPreexisting() map[int]string { return nil }

func (*childProcess) pidsOutsideGroup() []int { return nil }

func (*childProcess) escapedProcessesExited() bool { return true }

// groupHasOnlyZombies always returns false, because init reaps zombies promptly on systems other than Linux.
func groupHasOnlyZombies(int) bool { return false }

// childSysProcAttr returns the attributes that start a child in its own process group. The child and its
// descendants can then be signaled together. The terminal does not send Ctrl-C to that process group, so the
// child receives it only once, when this process forwards it.
//
// Unlike on Linux, the child keeps running if this process is killed.
func childSysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
