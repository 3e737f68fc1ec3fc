//go:build unix && !linux

package testcluster

import "syscall"

func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// WaitUntilSuspended does nothing on this system.
func WaitUntilSuspended(int) error { return nil }
