//go:build unix && !linux

package process

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// stopOwnProcessGroup sends SIGTTIN to this process's group. The Go runtime keeps catching that signal, so this process
// stops itself with SIGSTOP. It does so only if it appears to be part of a shell's job, which the shell can resume.
func stopOwnProcessGroup() (restoreHandler func()) {
	session := ownSession()
	parentSession, err := unix.Getsid(os.Getppid())
	if err == nil && parentSession == session && unix.Getpgrp() != session {
		_ = syscall.Kill(0, syscall.SIGTTIN)
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}
	return func() {}
}
