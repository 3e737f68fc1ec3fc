package cli

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// checkSocketInThisContainer returns an error unless a process in this container listens on a Unix socket. On a shared
// volume, the socket in the default data directory can belong to the node of another container. The kernel reports
// PID 0 for a listener that is outside this PID namespace.
func checkSocketInThisContainer(path string) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("create a socket: %w", err)
	}
	defer unix.Close(fd)
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		return fmt.Errorf("connect to %s: %w", path, err)
	}
	listener, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return fmt.Errorf("identify the listener of %s: %w", path, err)
	}
	if listener.Pid == 0 {
		return fmt.Errorf("%s belongs to a node in another container", path)
	}
	return nil
}
