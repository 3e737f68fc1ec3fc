package timerslack

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Timer slack is how late the kernel may wake a thread, in nanoseconds.
const (
	defaultSlackNanos = 50_000 // the Linux default
	raisedSlackNanos  = 1_000_000
)

// Raise sets the timer slack to 1 ms and re-executes the program, so that all of its threads inherit the setting. It
// does nothing if the slack has already been changed from the Linux default.
//
// Raise ignores errors, because the setting only saves CPU time. See docs/adr/0021-increase-timer-slack.md.
func Raise() {
	runtime.LockOSThread() // the slack belongs to the thread that calls Exec
	defer runtime.UnlockOSThread()
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || slack != defaultSlackNanos {
		return // already set before the re-exec, or by systemd's TimerSlackNSec
	}
	self, err := os.Executable()
	if err == nil && unix.Prctl(unix.PR_SET_TIMERSLACK, raisedSlackNanos, 0, 0, 0) == nil {
		_ = unix.Exec(self, os.Args, os.Environ()) // on failure, continue in this process
	}
}
