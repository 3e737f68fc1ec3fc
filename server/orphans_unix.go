//go:build unix

package server

import (
	"os/signal"
	"syscall"
)

// reapOrphans makes the kernel reap the children of this process when they exit. PID 1 in a container inherits
// orphans, such as those of a killed health check, which would otherwise remain as zombies. The server starts no
// processes of its own.
func reapOrphans() { signal.Ignore(syscall.SIGCHLD) }
