package logging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/server/config"
)

const (
	// maxPendingAuditRecords is how many audit records may wait to be written. It covers about 3 seconds of heavy
	// locking.
	maxPendingAuditRecords = 16000
	// auditCheckInterval is how often the audit log is checked for a blocked write, and retried after a failure.
	auditCheckInterval = 2 * time.Second
	// auditStallTimeout is how long a record may wait to be written before the audit log counts as blocked.
	auditStallTimeout = 10 * time.Second
	// auditDropAlarmTTL is how long the alarm stays active after a record was dropped. It exceeds the delay of the
	// SidelockAlarm alert, so that the loss of a single record is reported.
	auditDropAlarmTTL = 15 * time.Minute
)

var errAuditFileDeleted = errors.New("the open file has been deleted")

// OpenAuditLog opens the audit log, if one is configured. A slow disk never delays a lock operation: lines are
// buffered in memory, and those that overflow the buffer are dropped and counted. The returned function flushes the
// counts of suppressed records and the buffer, and stops monitoring the log.
//
// It sets cfg.AuditLogger and cfg.AuditRecordsDropped, and returns an error if the file cannot be opened. Later failures
// go to log and cfg.Alarms.
func OpenAuditLog(cfg *config.Serve, stdout io.Writer, flushTimeout time.Duration, log *slog.Logger) (close func(), err error) {
	if cfg.AuditLog == "" {
		return func() {}, nil
	}
	f := &auditFile{log: log, alarms: cfg.Alarms}
	if cfg.AuditLog == "-" {
		f.setOutput(stdout)
	} else {
		f.path = cfg.AuditLog
		if err := f.open(); err != nil {
			return nil, err
		}
	}
	lines := newAsyncWriter(f, maxPendingAuditRecords, flushTimeout, func(lost int) {
		log.Error("dropped audit log lines", "lines", lost)
		cfg.AuditLogger.Error("records_dropped", "count", lost)
	})
	lines.onDrop = func() {
		cfg.Alarms.RaiseFor(alarm.AuditRecordsDropped, auditDropAlarmTTL, "audit records were dropped in the last 15 minutes; "+
			"check that the audit log is writable and that its disk or reader keeps up")
	}
	handler := newHandler(lines, "info", FormatJSON)
	cfg.AuditLogger = slog.New(handler).With("node", cfg.Node)
	cfg.AuditRecordsDropped = lines.totalDropped.Load
	if f.hasPartialLine { // a full disk or a crash has left it, so records were lost
		cfg.AuditLogger.Error("records_dropped")
	}
	ctx, stop := context.WithCancel(context.Background())
	go f.keepAlarmCurrent(ctx, lines, slog.New(slog.NewJSONHandler(f, nil)).With("node", cfg.Node))
	return func() {
		stop()
		handler.limiter.Flush()
		lines.Flush()
	}, nil
}

// auditFile appends to a file or to standard output, and raises an alarm while that fails. If the file is renamed or
// deleted, the next write creates a new one, so log rotation needs no signal. Only the goroutine of the AsyncWriter
// may access its mutable fields.
type auditFile struct {
	path   string // empty for standard output
	log    *slog.Logger
	alarms *alarm.Set

	out               io.Writer
	hadNameWhenOpened bool  // out had a name when it was opened
	hasPartialLine    bool  // the file ends with a partial line
	lastErr           error // why the last record did not reach the file at path; nil if it did
}

func (f *auditFile) setOutput(out io.Writer) {
	f.out = out
	f.hadNameWhenOpened = !isUnlinked(f.stat())
}

// stat describes the open file. It returns nil if the output is not a file or cannot be examined.
func (f *auditFile) stat() os.FileInfo {
	if file, ok := f.out.(*os.File); ok {
		if info, err := file.Stat(); err == nil {
			return info
		}
	}
	return nil
}

// open opens or reopens the file. It fails for a named pipe that has no reader.
func (f *auditFile) open() error {
	file, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	if old, ok := f.out.(*os.File); ok {
		old.Close()
	}
	f.setOutput(file)
	f.hasPartialLine = endsMidLine(f.path)
	return nil
}

// reopenIfRotated reopens the file if its path no longer leads to the open file.
func (f *auditFile) reopenIfRotated() error {
	if f.path == "" {
		return nil
	}
	if onDisk, err := os.Stat(f.path); err == nil && os.SameFile(onDisk, f.stat()) {
		return nil
	}
	return f.open()
}

// endsMidLine reports whether the file at path has text after its last newline.
func endsMidLine(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	end, _ := file.Seek(0, io.SeekEnd)
	last := []byte{'\n'}
	_, _ = file.ReadAt(last, end-1) // fails for an empty file or a pipe
	return last[0] != '\n'
}

// Write appends a line to the file, which it first reopens if it has been rotated. If that fails, it writes to the old
// file, but returns an error once that has been deleted. If the file has a partial last line, Write terminates that
// line so that the new one remains readable.
func (f *auditFile) Write(line []byte) (n int, err error) {
	reopenErr := f.reopenIfRotated()
	if reopenErr != nil {
		f.log.Error("failed to reopen rotated audit log", "err", reopenErr)
	}
	if f.hasPartialLine {
		line = append([]byte("\n"), line...)
	}
	n, err = f.out.Write(line)
	f.hasPartialLine = err != nil && (f.hasPartialLine || n > 0)
	if err == nil && f.hadNameWhenOpened && isUnlinked(f.stat()) {
		err = errAuditFileDeleted
	}
	if err != nil {
		f.log.Error("failed to write audit log; dropping lines", "err", err)
	}
	f.setError(cmp.Or(reopenErr, err))
	return n, err
}

// setError records the result of the last attempt to write, and raises or clears the alarm.
func (f *auditFile) setError(err error) {
	if f.lastErr = err; err == nil {
		f.alarms.Clear(alarm.AuditLogUnwritable)
		return
	}
	f.alarms.Raise(alarm.AuditLogUnwritable, fmt.Sprintf("the audit log cannot be written (%v); check the file's "+
		"permissions and the free space on its disk", err))
}

// keepAlarmCurrent keeps the alarm up to date while no records are being written, either because there are none or
// because a write is blocked. lines is the queue in front of f, and direct is a logger that bypasses the queue. It
// returns when ctx is done.
func (f *auditFile) keepAlarmCurrent(ctx context.Context, lines *AsyncWriter, direct *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(auditCheckInterval):
		}
		stalled := time.AfterFunc(auditStallTimeout, func() {
			f.alarms.Raise(alarm.AuditLogUnwritable, "writes to the audit log are blocked; check its disk or its reader")
		})
		lines.runInOrder(ctx.Done(), func() { f.recheckWritable(lines, direct) })
		stalled.Stop()
	}
}

// recheckWritable checks whether the log is writable again after a failure. It tests the file with the record that
// marks the gap, which bypasses the queue so that a failed test does not count as another dropped record.
func (f *auditFile) recheckWritable(lines *AsyncWriter, direct *slog.Logger) {
	if f.lastErr == nil {
		f.setError(nil) // a write may have been blocked
		return
	}
	lost := lines.droppedSinceReport.Load()
	if err := f.reopenIfRotated(); err != nil || lost == 0 {
		f.setError(err)
		return
	}
	if direct.Error("records_dropped", "count", lost); f.lastErr == nil {
		lines.droppedSinceReport.Add(-lost)
		f.log.Error("dropped audit log lines", "lines", lost)
	}
}
