//go:build unix

package main

import "syscall"

// The signals that freeze and resume a node.
const (
	sigFreeze = syscall.SIGSTOP
	sigResume = syscall.SIGCONT
)
