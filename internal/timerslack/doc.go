// Package timerslack raises the timer slack of the process on Linux. The kernel may then delay timers slightly in order
// to fire several of them together, which saves CPU time.
package timerslack
