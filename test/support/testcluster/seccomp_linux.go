package testcluster

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// DiskFault describes what happens to a node's disk calls. The writes are those to the Raft log and to raft.db, which
// use pwrite. Other files are affected when they are synced.
type DiskFault struct {
	WriteDelay, SyncDelay time.Duration
	WriteError, SyncError unix.Errno
}

// Disk intercepts a node's disk calls with a seccomp filter; see seccomp_unotify(2). Unlike
// [Node.InjectSyscallFaults], it does not slow down other system calls. It needs Linux 5.19, but no privileges.
type Disk struct{ fault atomic.Pointer[DiskFault] }

// InterceptDisk routes the disk calls of the node's future processes through the returned Disk.
func (n *Node) InterceptDisk() *Disk {
	d := &Disk{}
	d.Inject(DiskFault{})
	n.startCommand = func(cmd *exec.Cmd) error {
		started := make(chan error)
		go d.runProcess(cmd, started, n.t.Context().Done())
		return <-started
	}
	return d
}

// Inject applies a fault to all calls that begin from now on. It is safe for concurrent use.
func (d *Disk) Inject(f DiskFault) { d.fault.Store(&f) }

// seccompRequest and seccompResponse are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	seccompRequest struct {
		id      uint64
		_       [8]byte
		syscall int32
		_       [60]byte
	}
	seccompResponse struct {
		id    uint64
		_     int64
		errno int32
		flags uint32
	}
)

// runProcess starts cmd and handles its disk calls until done is closed. The process inherits the filter from this
// goroutine's thread. The thread stays locked, so it exits with the goroutine, which also kills the process.
func (d *Disk) runProcess(cmd *exec.Cmd, started chan<- error, done <-chan struct{}) {
	runtime.LockOSThread()
	listener, err := installDiskFilter()
	if err != nil {
		started <- fmt.Errorf("install a seccomp filter: %w", err)
		return
	}
	defer unix.Close(listener)
	started <- cmd.Start()
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		select {
		case <-done:
			return
		default:
		}
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, int(slowPollInterval.Milliseconds()))
		var call seccompRequest
		if ready > 0 && ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) == nil {
			calls.Go(func() { d.finishCall(listener, call, done) })
		}
	}
}

func (d *Disk) finishCall(listener int, call seccompRequest, done <-chan struct{}) {
	fault := d.fault.Load()
	delay, errno := fault.SyncDelay, fault.SyncError
	if call.syscall == unix.SYS_PWRITE64 {
		delay, errno = fault.WriteDelay, fault.WriteError
	}
	select {
	case <-time.After(delay):
	case <-done:
	}
	response := seccompResponse{id: call.id, errno: -int32(errno)}
	if errno == 0 {
		response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	}
	for { // any other error means that the process has exited
		if err := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response)); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// installDiskFilter installs the filter on the calling thread, and returns the descriptor that receives the calls.
func installDiskFilter() (listener int, err error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_PWRITE64, Jt: 3},
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}

func ioctl(fd int, request uintptr, arg unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(arg)); errno != 0 {
		return errno
	}
	return nil
}
