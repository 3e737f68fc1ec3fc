package process

import (
	"bytes"
	"errors"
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

// launcherName is argv[0] of a launcher. The socket's descriptor, the command's path and its arguments follow.
const launcherName = "sidelock-launcher"

// launcherPollInterval is how often the supervisor checks whether a slow launcher has been stopped.
const launcherPollInterval = 50 * time.Millisecond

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
	// If this program has file capabilities, its exec has cleared the parent-death signal, and the parent may be gone.
	_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	if peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED); err != nil || int(peer.Pid) != os.Getppid() {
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

// launch starts the command that newCmd returns, after it has reported the process group. If no launcher can be started,
// it falls back to launchDirectly. PID 1 needs none, because no process outlives it.
func launch(newCmd func() *exec.Cmd, observer GroupObserver) (*exec.Cmd, error) {
	if os.Getpid() == 1 || !canReexec() {
		return launchDirectly(newCmd, observer)
	}
	cmd := newCmd()
	path := cmd.Path
	socket, err := startLauncher(cmd)
	if err != nil {
		return launchDirectly(newCmd, observer)
	}
	defer socket.Close()
	observer.GroupCreated(cmd.Process.Pid)
	// These calls fail only if the launcher has died, in which case its exit status stands for the command's.
	_, _ = socket.Write([]byte{0})
	awaitExec(cmd.Process, socket)
	reply, _ := io.ReadAll(socket)
	if len(reply) == 0 {
		return cmd, nil
	}
	observer.GroupExited()
	_ = cmd.Wait()
	errno, _ := strconv.Atoi(string(reply)) // the launcher writes a valid number
	return nil, &os.PathError{Op: "fork/exec", Path: path, Err: syscall.Errno(errno)}
}

// awaitExec waits until the launcher has replied or closed its socket. It resumes a stopped launcher, which would
// otherwise block the supervisor, and could start the command long after the lock was lost.
func awaitExec(launcher *os.Process, socket *os.File) {
	for !isReadable(socket, launcherPollInterval) {
		var stop unix.Siginfo
		_ = unix.Waitid(unix.P_PID, launcher.Pid, &stop, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil)
		if stop.Signo != 0 && !isReadable(socket, 0) { // otherwise it is already the command that has stopped
			_ = launcher.Signal(syscall.SIGCONT)
		}
	}
}

func isReadable(f *os.File, timeout time.Duration) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}, int(timeout.Milliseconds()))
	return n > 0
}

// canReexec reports whether /proc/self/exe is this program. Under `ld.so PROGRAM` it is the loader, whose own arguments
// are missing from os.Args.
func canReexec() bool {
	cmdline, err := os.ReadFile("/proc/self/cmdline")
	return err == nil && bytes.Count(cmdline, []byte{0}) == len(os.Args)
}

// startLauncher turns cmd into its launcher, starts it, and returns the socket that leads to it.
func startLauncher(cmd *exec.Cmd) (*os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fds[1])
	cmd.Args = append([]string{launcherName, strconv.Itoa(fds[1]), cmd.Path}, cmd.Args...)
	cmd.Path = "/proc/self/exe" // works even if an upgrade has replaced the file
	// ExtraFiles would overwrite descriptor 3, which the command may have to inherit.
	if _, err = unix.FcntlInt(uintptr(fds[1]), unix.F_SETFD, 0); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		_ = unix.Close(fds[0])
		return nil, err
	}
	return os.NewFile(uintptr(fds[0]), "launcher"), nil
}
