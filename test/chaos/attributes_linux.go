package chaos

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// attributes makes the kernel kill a process if the test process dies without cleaning up.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitStop waits until every thread of a child has stopped. After SIGSTOP some threads go on for a
// moment.
func awaitStop(pid int) error {
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
