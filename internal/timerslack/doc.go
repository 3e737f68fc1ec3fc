// Package timerslack lets the kernel coalesce the timers of a sidecar.
package timerslack
