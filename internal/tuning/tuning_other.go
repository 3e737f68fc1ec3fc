//go:build !linux

package tuning

// Apply does nothing on this system.
func Apply() {}
