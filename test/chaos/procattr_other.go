//go:build !linux

package chaos

import "syscall"

func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitStop does nothing on this system.
func awaitStop(int) error { return nil }
