package cli

import (
	"bytes"
	"io"
	"sync/atomic"
	"time"
)

const (
	// maxPendingLogLines is how many lines of log or progress output may wait to be written.
	maxPendingLogLines = 1000
	// flushTimeout is how long [asyncWriter.flush] waits for the pending writes.
	flushTimeout = 1 * time.Second
)

// asyncWriter writes in the background, so that a blocked or closed reader cannot stall a sidecar or a supervisor.
// Writes that overflow the backlog are dropped and counted. All methods are safe for concurrent use.
type asyncWriter struct {
	dst                io.Writer
	reportDropped      func(dropped int) // called in the background once writes succeed again
	pendingWrites      chan func()
	droppedSinceReport atomic.Int64 // since the last report
	totalDropped       atomic.Int64 // never reset
}

func newAsyncWriter(to io.Writer, capacity int, report func(dropped int)) *asyncWriter {
	w := &asyncWriter{dst: to, reportDropped: report, pendingWrites: make(chan func(), capacity)}
	go func() { // runs for the lifetime of the process
		for next := range w.pendingWrites {
			next()
		}
	}()
	return w
}

// Write queues p, which should be one line. It never blocks and never fails.
func (w *asyncWriter) Write(p []byte) (int, error) {
	line := bytes.Clone(p)
	select {
	case w.pendingWrites <- func() { w.write(line) }:
	default:
		w.countDroppedWrite()
	}
	return len(p), nil
}

func (w *asyncWriter) countDroppedWrite() {
	w.droppedSinceReport.Add(1)
	w.totalDropped.Add(1)
}

func (w *asyncWriter) write(line []byte) {
	if _, err := w.dst.Write(line); err != nil {
		w.countDroppedWrite()
	} else if dropped := w.droppedSinceReport.Swap(0); dropped > 0 {
		w.reportDropped(int(dropped))
	}
}

// flush waits until all pending writes are done or flushTimeout has passed.
func (w *asyncWriter) flush() {
	written, timeout := make(chan struct{}), time.After(flushTimeout)
	select {
	case w.pendingWrites <- func() { close(written) }:
	case <-timeout:
		return
	}
	select {
	case <-written:
	case <-timeout:
	}
}
