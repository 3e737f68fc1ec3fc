package cli

import (
	"io"
	"log/slog"
	"os"
	"syscall"
)

// maxPendingAuditRecords is how many audit records may wait to be written. It covers about 3 seconds of heavy locking.
const maxPendingAuditRecords = 16000

// openAuditLog opens the audit log, if one is configured. A slow disk never delays a lock operation: lines are
// buffered in memory, and those that overflow the buffer are dropped and counted. The returned function flushes the
// buffer.
func (s *serveCommand) openAuditLog(c *invocation, log *slog.Logger) (close func(), err error) {
	if s.AuditLog == "" {
		return func() {}, nil
	}
	var dst io.Writer = c.stdout
	partialLine := false // a full disk or a crash has left a partial last line, so records were lost
	if s.AuditLog != "-" {
		f := &auditFile{path: s.AuditLog, log: log}
		if err := f.open(); err != nil {
			return nil, c.flagError("audit-log", "%v: specify a writable file, or - for standard output", err)
		}
		dst, partialLine = f, f.hasPartialLine
	}
	lines := newAsyncWriter(dst, maxPendingAuditRecords, func(lost int) {
		log.Error("dropped audit log lines", "lines", lost)
		s.AuditLogger.Error("records_dropped", "count", lost)
	})
	s.AuditLogger, s.AuditRecordsDropped = newLogger(lines, "info", LogFormatJSON).With("node", s.Node), lines.totalDropped.Load
	if partialLine {
		s.AuditLogger.Error("records_dropped")
	}
	return lines.flush, nil
}

// auditFile appends to a file. If the file is renamed or deleted, the next write creates a new one, so log rotation
// needs no signal.
type auditFile struct {
	path string
	log  *slog.Logger
	*os.File
	hasPartialLine bool // the file ends with a partial line
}

// open opens or reopens the file. It fails for a named pipe that has no reader.
func (f *auditFile) open() error {
	file, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	if f.File != nil {
		f.File.Close()
	}
	f.File, f.hasPartialLine = file, endsMidLine(f.path)
	return nil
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

// Write appends a line to the file, which it first reopens if it has been rotated. If the file has a partial last
// line, Write terminates that line so that the new one remains readable.
func (f *auditFile) Write(line []byte) (n int, err error) {
	onDisk, statErr := os.Stat(f.path)
	if opened, err := f.Stat(); statErr != nil || err != nil || !os.SameFile(onDisk, opened) {
		if err := f.open(); err != nil {
			f.log.Error("failed to reopen rotated audit log; still writing to the old file", "err", err)
		}
	}
	if f.hasPartialLine {
		line = append([]byte("\n"), line...)
	}
	if n, err = f.File.Write(line); err != nil {
		f.log.Error("failed to write audit log; dropping lines", "err", err)
	}
	f.hasPartialLine = err != nil && (f.hasPartialLine || n > 0)
	return n, err
}
