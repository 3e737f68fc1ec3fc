// Package loglimit limits repeated log lines, so that a retry loop cannot flood the log.
package loglimit

import (
	"sync"
	"time"
)

// maxKeys bounds the memory of a Limiter, whose keys may come from unauthenticated callers. A full Limiter forgets all
// keys, because repeating a line is better than hiding a new one.
const maxKeys = 1000

// A Limiter allows a fixed number of lines per key and interval. It is safe for concurrent use.
type Limiter struct {
	maxLines int
	interval time.Duration

	mu      sync.Mutex
	windows map[string]window
}

// window counts the lines with one key during one interval, including the suppressed ones.
type window struct {
	start time.Time
	lines int
}

// New returns a Limiter that allows maxLines lines per key in each interval. An interval starts with its first line.
func New(maxLines int, interval time.Duration) *Limiter {
	return &Limiter{maxLines: maxLines, interval: interval, windows: map[string]window{}}
}

// Allow counts a line with the given key and reports whether it should be logged. For the first line of an interval,
// it also returns how many lines with that key were suppressed in the previous one.
func (l *Limiter) Allow(key string) (allowed bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w, known := l.windows[key]
	if !known && len(l.windows) >= maxKeys {
		clear(l.windows)
	}
	if !known || time.Since(w.start) >= l.interval {
		suppressed = max(0, w.lines-l.maxLines)
		w = window{start: time.Now()}
	}
	w.lines++
	l.windows[key] = w
	return w.lines <= l.maxLines, suppressed
}
