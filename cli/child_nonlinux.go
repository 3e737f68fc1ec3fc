//go:build unix && !linux

package cli

import "syscall"

// These systems do not reveal which processes have left the command's process group, so only the group is terminated.

func waitTarget(ch *childProcess) int { return ch.pgid }

func adoptOrphans() {}

func (*childProcess) escapedPIDs() []int { return nil }

func (*childProcess) noneEscaped() bool { return true }

// onlyZombies always returns false, because init reaps zombies promptly on these systems.
func onlyZombies(int) bool { return false }

// childAttributes starts a child in its own process group. The group can then be terminated as a whole, and Ctrl-C
// reaches it only once, through this process. If this process is killed, the child keeps running.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
