package process

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// executable returns a path to this program. It prefers /proc/self/exe, which works even if the file has been deleted.
// Under `ld.so PROGRAM`, however, that is the loader, whose own arguments are missing from os.Args.
func executable() (string, error) {
	if cmdline, err := os.ReadFile("/proc/self/cmdline"); err == nil && bytes.Count(cmdline, []byte{0}) == len(os.Args) {
		return "/proc/self/exe", nil
	}
	return exec.LookPath(os.Args[0])
}

// nameShim sets the name under which the main thread, and thus the process, is listed.
func nameShim() {
	name := []byte(shimName + "\x00")
	_, _, _ = unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_NAME, uintptr(unsafe.Pointer(&name[0])), 0) // cannot fail
}

// adoptOrphans makes this process a subreaper: a descendant whose parent exits becomes a child of this process instead of
// init. It reports whether the kernel supports that.
func adoptOrphans() bool { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil }

// killGroupAtExit has the kernel kill a process group when this process exits, even if the supervisor is killed with it.
// The kernel closes one end of a pipe first, and then sends the signal that was chosen for I/O on the other. It keeps a
// reference to the group instead of its ID, so that cannot be reused.
func killGroupAtExit(pgid int) {
	var ends [2]int
	if unix.Pipe2(ends[:], unix.O_CLOEXEC) != nil {
		return // this is only a fallback
	}
	for _, fd := range ends {
		// The owner comes last, because gVisor signals it as soon as O_ASYNC is set on a pipe that is writable.
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_ASYNC)
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETSIG, int(unix.SIGKILL)); err == nil {
			_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETOWN, -pgid)
		}
	}
}

// NewGroupAttr returns the attributes that start a child in its own process group. The child and its
// descendants can then be signaled together. The terminal does not send Ctrl-C to that process group, so the
// child receives it only once, when this process forwards it.
//
// The attributes also make the kernel kill the child when the *thread* that started it exits, so the caller must
// keep that thread alive.
func NewGroupAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// shimAttr returns the attributes of a shim. It must be running when its supervisor dies.
func shimAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGCONT}
}

// interruptGroup sends SIGINT to a process group, if it still exists. kill(2) cannot address group 1, which is that of a
// container's entry point, because it takes -1 to mean all processes. Its members are signaled one by one, except for
// this process, which would not live to signal the rest.
func interruptGroup(pgid int) {
	if pgid != 1 {
		_ = syscall.Kill(-pgid, syscall.SIGINT)
		return
	}
	procs := listProcesses()
	for _, pid := range slices.Sorted(maps.Keys(procs)) { // a shell must get the signal before its child dies of it
		if procs[pid].pgid == pgid && pid != os.Getpid() {
			_ = syscall.Kill(pid, syscall.SIGINT)
		}
	}
}
