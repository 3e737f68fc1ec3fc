//go:build !linux

package chaos

import "syscall"

func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// waitUntilSuspended does nothing on this system.
func waitUntilSuspended(int) error { return nil }
