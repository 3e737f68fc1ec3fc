//go:build !linux

package cli

// checkSocketInThisContainer accepts every socket, because the container image exists only for Linux.
func checkSocketInThisContainer(string) error { return nil }
