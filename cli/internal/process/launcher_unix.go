//go:build unix

package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A command must not run before the observer knows its process group, or a supervisor that dies in between would leave
// the command's children behind. Go cannot pause between fork and exec, so the child starts as a launcher: a copy of this
// program that waits for a byte on a socket, and then execs the command or replies with the errno. A shell would change
// argv[0] and the environment. A group created in advance would not be led by the command, so timeout(1) would leave it.

// launcherName is argv[0] of a launcher. The socket's descriptor, the command's path and its arguments follow. This must
// not change, because an upgrade can replace the executable while the supervisor waits for its lock.
const launcherName = "sidelock-launcher"

// launcherResumeInterval is how often a slow launcher gets SIGCONT. A stopped one would otherwise block the supervisor,
// and could start the command long after the lock was lost.
const launcherResumeInterval = 50 * time.Millisecond

// init runs on the main thread, which is the only one whose exec keeps the parent-death signal.
func init() {
	if len(os.Args) < 4 || os.Args[0] != launcherName {
		return
	}
	if fd, err := strconv.Atoi(os.Args[1]); err == nil {
		runLauncher(fd, Command{os.Args[2], os.Args[3:]})
	}
	os.Exit(exitUnknown)
}

// runLauncher returns only if the command has not run.
func runLauncher(fd int, c Command) {
	if !attachToSupervisor(fd) {
		return
	}
	syscall.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "supervisor")
	if _, err := socket.Read(make([]byte, 1)); err != nil {
		return
	}
	errno := syscall.EINVAL
	_ = errors.As(syscall.Exec(c.Path, c.Args, os.Environ()), &errno)
	_, _ = socket.WriteString(strconv.Itoa(int(errno)))
}

// launch starts cmd after it has reported the process group. PID 1 needs no launcher, because no process outlives it.
func launch(cmd *exec.Cmd, observer GroupObserver) error {
	if os.Getpid() == 1 {
		return launchDirectly(cmd, observer)
	}
	path := cmd.Path
	socket, err := startLauncher(cmd)
	if err != nil { // not wrapped, because callers would blame the command
		return fmt.Errorf("sidelock failed to execute itself: %s; check that its file is in place and executable", err.Error())
	}
	defer socket.Close()
	observer.GroupCreated(cmd.Process.Pid)
	// These calls fail only if the launcher has died, in which case its exit status stands for the command's.
	_, _ = socket.Write([]byte{0})
	for !isReadable(socket, launcherResumeInterval) {
		_ = cmd.Process.Signal(syscall.SIGCONT)
	}
	reply, _ := io.ReadAll(socket)
	if len(reply) == 0 {
		return nil
	}
	observer.GroupExited()
	_ = cmd.Wait()
	errno, _ := strconv.Atoi(string(reply)) // the launcher writes a valid number
	return &os.PathError{Op: "fork/exec", Path: path, Err: syscall.Errno(errno)}
}

func isReadable(f *os.File, timeout time.Duration) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}, int(timeout.Milliseconds()))
	return n > 0
}

// startLauncher turns cmd into its launcher, starts it, and returns the socket that leads to it.
func startLauncher(cmd *exec.Cmd) (*os.File, error) {
	self, err := executable()
	if err != nil {
		return nil, err
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fds[1])
	// The launcher inherits the other end. ExtraFiles would overwrite descriptor 3, which the command may need.
	syscall.CloseOnExec(fds[0])
	cmd.Args = append([]string{launcherName, strconv.Itoa(fds[1]), cmd.Path}, cmd.Args...)
	cmd.Path = self
	if err := cmd.Start(); err != nil {
		_ = unix.Close(fds[0])
		return nil, err
	}
	return os.NewFile(uintptr(fds[0]), "launcher"), nil
}
