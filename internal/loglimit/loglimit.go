// Package loglimit limits repeated log lines, so that a retry loop cannot flood the log.
package loglimit

import (
	"sync"
	"time"
)

// maxKeys bounds the memory of a Limiter, whose keys may come from unauthenticated callers. A full Limiter reports its
// counts and forgets all keys, because repeating a line is better than hiding a new one.
const maxKeys = 1000

// A Limiter allows a fixed number of lines per key and interval. It is safe for concurrent use.
type Limiter struct {
	maxLines int
	interval time.Duration

	mu      sync.Mutex
	windows map[string]*window
}

// window counts the lines with one key during one interval.
type window struct {
	start      time.Time
	allowed    int
	suppressed int
	report     func(suppressed int) // from the last suppressed line
	timer      *time.Timer          // set while a report is pending
}

// New returns a Limiter that allows maxLines lines per key in each interval. An interval starts with its first line.
func New(maxLines int, interval time.Duration) *Limiter {
	return &Limiter{maxLines: maxLines, interval: interval, windows: map[string]*window{}}
}

// Allow counts a line with the given key and reports whether it should be logged.
func (l *Limiter) Allow(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, allowed := l.countLine(key)
	return allowed
}

// AllowOrReport is like Allow, but accounts for every suppressed line. By the end of the interval, the Limiter passes
// the number of suppressed lines to the report function of the last one. report must not block or use the Limiter.
func (l *Limiter) AllowOrReport(key string, report func(suppressed int)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	w, allowed := l.countLine(key)
	if allowed {
		return true
	}
	w.report = report
	if w.timer == nil {
		w.timer = time.AfterFunc(l.interval-time.Since(w.start), func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			w.flush()
		})
	}
	return false
}

// Flush makes all pending reports, stops their timers and forgets all keys.
func (l *Limiter) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushLocked()
}

func (l *Limiter) flushLocked() {
	for _, w := range l.windows {
		w.flush()
	}
	clear(l.windows)
}

// countLine adds a line to the current window of key. The caller must hold l.mu.
func (l *Limiter) countLine(key string) (w *window, allowed bool) {
	w, known := l.windows[key]
	if !known || time.Since(w.start) >= l.interval {
		if known {
			w.flush() // its timer may be late
		} else if len(l.windows) >= maxKeys {
			l.flushLocked()
		}
		w = &window{start: time.Now()}
		l.windows[key] = w
	}
	if w.allowed >= l.maxLines {
		w.suppressed++
		return w, false
	}
	w.allowed++
	return w, true
}

// flush makes the pending report, if there is one. The window must receive no further lines.
func (w *window) flush() {
	if w.timer != nil {
		w.timer.Stop()
		w.report(w.suppressed)
		w.timer, w.report = nil, nil
	}
}
