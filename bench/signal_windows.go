package main

import "syscall"

// Windows has no signals that freeze and resume a node. Sending these fails with "not supported by windows".
const (
	sigFreeze = syscall.Signal(-1)
	sigResume = syscall.Signal(-1)
)
