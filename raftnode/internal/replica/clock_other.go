//go:build !linux

package replica

import "time"

// SystemClock reads the Go runtime's monotonic clock, which is the only one available on all non-Linux systems. NTP
// may slew it, and on some systems it excludes time spent suspended.
type SystemClock struct{}

var _ Clock = SystemClock{}

var processStart = time.Now()

// Monotonic returns the time since the process started.
func (SystemClock) Monotonic() time.Duration { return time.Since(processStart) }

// SinceBoot returns the same value as Monotonic.
func (SystemClock) SinceBoot() time.Duration { return time.Since(processStart) }
