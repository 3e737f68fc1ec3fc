package replica

import (
	"math"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SystemClock reads the clocks of the system.
type SystemClock struct{}

var _ Clock = SystemClock{}

// Monotonic reads CLOCK_MONOTONIC_RAW, which NTP does not slew.
func (SystemClock) Monotonic() time.Duration { return readClock(unix.CLOCK_MONOTONIC_RAW) }

// SinceBoot returns Monotonic plus the time that the machine has spent suspended. It does not use CLOCK_BOOTTIME directly
// because NTP can slow that clock by 8%. The result is accurate to within 1.1 ms, so it can be slightly lower than the
// result of the previous call.
func (SystemClock) SinceBoot() time.Duration {
	now := time.Now()
	return suspendedTime(now) + monotonicAt(now)
}

// monotonicReading is a result of Monotonic and the time at which it was read.
type monotonicReading struct {
	at        time.Time
	monotonic time.Duration
}

var cachedMonotonic atomic.Pointer[monotonicReading]

// monotonicCacheTTL is how long a reading of Monotonic is extrapolated with time.Now. It is short because NTP can
// change the rate of time.Now by up to 8%.
const monotonicCacheTTL = time.Millisecond

// monotonicAt estimates the value of Monotonic at now, which must be a fresh result of time.Now. Every API request
// needs this value twice, and Monotonic makes a system call while time.Now does not. monotonicAt therefore calls
// Monotonic only once per monotonicCacheTTL and extrapolates in between.
func monotonicAt(now time.Time) time.Duration {
	if last := cachedMonotonic.Load(); last != nil && now.Sub(last.at) < monotonicCacheTTL {
		return last.monotonic + now.Sub(last.at)
	}
	reading := SystemClock{}.Monotonic()
	// The process may have been paused between reading now and reading the clock. Even then, estimates based on this
	// pair are off by at most monotonicCacheTTL.
	cachedMonotonic.Store(&monotonicReading{now, reading})
	return reading
}

// suspendReading is the machine's total suspended time and the time at which it was read.
type suspendReading struct {
	at    time.Time
	total time.Duration
}

var cachedSuspend atomic.Pointer[suspendReading]

const (
	suspendCacheTTL       = time.Second      // how long a reading is valid
	suspendNoiseThreshold = time.Millisecond // smaller differences are measurement noise
)

// suspendedTime returns the total time that the machine has spent suspended. Reading it requires system calls, so the
// value is cached. It is refreshed after suspendCacheTTL, or when the wall clock has jumped relative to the monotonic
// clock, as it does after a suspend.
func suspendedTime(now time.Time) time.Duration {
	last := cachedSuspend.Load()
	if last != nil {
		awake := now.Sub(last.at)
		if jump := now.Round(0).Sub(last.at.Round(0)) - awake; awake < suspendCacheTTL && jump.Abs() < suspendNoiseThreshold {
			return last.total
		}
	}
	total := readSuspendedTime()
	if last != nil && (total-last.total).Abs() < suspendNoiseThreshold {
		total = last.total
	}
	cachedSuspend.Store(&suspendReading{now, total})
	return total
}

// readSuspendedTime measures how far CLOCK_BOOTTIME is ahead of CLOCK_MONOTONIC. A pause between the two readings
// inflates the result, so it returns the smallest of several measurements.
func readSuspendedTime() time.Duration {
	smallest := time.Duration(math.MaxInt64)
	for range 5 {
		awake := readClock(unix.CLOCK_MONOTONIC)
		smallest = min(smallest, readClock(unix.CLOCK_BOOTTIME)-awake)
	}
	return smallest
}

// readClock reads a system clock. Every request does this, so it uses a raw system call: the call never blocks, and
// unix.ClockGettime would notify the Go scheduler on entry and exit.
func readClock(id uintptr) time.Duration {
	var ts unix.Timespec
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		panic("raftnode: the system has no monotonic clock: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
