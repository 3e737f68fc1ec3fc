//go:build !linux

package timerslack

// Raise does nothing on this system.
func Raise() {}
