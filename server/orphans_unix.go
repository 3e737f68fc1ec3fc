//go:build unix

package server

import (
	"os/signal"
	"syscall"
)

// reapOrphans makes the kernel remove each child of this process when it ends. The first process of a
// container gets orphans, such as those of a health check that was killed, and they would stay as zombies.
// A sidecar starts no process itself.
func reapOrphans() { signal.Ignore(syscall.SIGCHLD) }
