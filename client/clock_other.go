//go:build !linux

package client

import "time"

// bootClock returns a clock reading that keeps advancing while the machine is suspended. On this platform it is the
// wall clock. Setting that clock back is harmless, but setting it forward cancels locks early.
func bootClock(t time.Time) time.Duration { return time.Duration(t.UnixNano()) }
