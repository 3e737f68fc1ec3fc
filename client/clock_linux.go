package client

import (
	"syscall"
	"time"
	"unsafe"
)

// IDs of Linux clocks that cannot be set. The raw clock is not adjusted by NTP, which can slow the others by 8%. The
// boot-time clock includes time during which the machine was suspended.
const (
	clockMonotonic    = 1
	clockMonotonicRaw = 4
	clockBoottime     = 7
)

// bootClock returns a clock reading that keeps advancing while the machine is suspended. The reading is the raw
// monotonic clock plus the total time spent in suspend, so neither NTP nor setting the system time affects it. Taking
// the reading requires several system calls, and the result corresponds to some moment during them.
//
// If the clocks cannot be read, bootClock falls back to the wall clock time in t.
func bootClock(t time.Time) time.Duration {
	boot, ok := readClock(clockBoottime)
	monotonic, ok2 := readClock(clockMonotonic)
	raw, ok3 := readClock(clockMonotonicRaw)
	if !ok || !ok2 || !ok3 {
		return time.Duration(t.UnixNano()) // a blocked system call stays blocked, so the clocks are never mixed
	}
	return boot - monotonic + raw
}

func readClock(id uintptr) (time.Duration, bool) {
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&ts)), 0)
	return time.Duration(ts.Nano()), errno == 0
}
