// Package logging writes a node's log and its audit log. A slow or failed output never blocks the node: lines are
// dropped instead, which raises an alarm. The package is not intended for use by other modules, and any release may
// change it.
package logging

import (
	"context"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/loglimit"
	"github.com/sidelock/sidelock/server/config"
)

// Log formats.
const (
	FormatText = "text"
	FormatJSON = "json"
)

// logDropAlarmTTL is how long the alarm stays active after a log line was dropped. It is long because a healthy node
// rarely logs, so a blocked output causes few drops.
const logDropAlarmTTL = 15 * time.Minute

// OpenNodeLog returns a logger with the level and format in cfg that writes to w in the background. It raises an alarm
// in cfg.Alarms if it drops lines. flush waits at most flushTimeout for the pending lines.
func OpenNodeLog(cfg *config.Serve, w io.Writer, flushTimeout time.Duration) (log *slog.Logger, flush func()) {
	lines := newAsyncWriter(w, MaxPendingLines, flushTimeout, func(lost int) {
		log.Warn("dropped log lines because the log output was blocked", "lines", lost)
	})
	lines.onDrop = func() {
		cfg.Alarms.RaiseFor(alarm.LogLinesDropped, logDropAlarmTTL, "log lines were dropped in the last 15 minutes; "+
			"check the program or file that receives this node's standard error")
	}
	handler := newHandler(lines, cfg.LogLevel, cfg.LogFormat)
	handler.flushOutput = lines.Flush
	log = slog.New(handler)
	return log, func() { Flush(log) }
}

// Flush waits for the pending lines of a logger from [OpenNodeLog], for at most its flushTimeout. It does nothing for
// other loggers. It is safe for concurrent use.
func Flush(log *slog.Logger) {
	if h, ok := log.Handler().(rateLimitedLogHandler); ok && h.flushOutput != nil {
		h.limiter.Flush()
		h.flushOutput()
	}
}

// New returns a logger that writes records at or above level, one per line. Repeated warnings and errors are
// rate limited.
func New(w io.Writer, level, format string) *slog.Logger {
	return slog.New(newHandler(w, level, format))
}

func newHandler(w io.Writer, level, format string) rateLimitedLogHandler {
	var minLevel slog.Level
	_ = minLevel.UnmarshalText([]byte(level)) // --log-level accepts only slog's level names
	options := &slog.HandlerOptions{Level: minLevel, ReplaceAttr: normalizeLogAttr}
	if format == FormatJSON {
		return newRateLimitedLogHandler(slog.NewJSONHandler(w, options))
	}
	return newRateLimitedLogHandler(slog.NewTextHandler(w, options))
}

// normalizeLogAttr drops empty strings, joins the lines of a multiline error with semicolons, and gives durations a unit,
// which JSON would omit.
func normalizeLogAttr(_ []string, a slog.Attr) slog.Attr {
	switch v := a.Value.Any().(type) {
	case string:
		if v == "" {
			return slog.Attr{}
		}
	case time.Duration:
		a.Value = slog.StringValue(v.String())
	case error:
		a.Value = slog.StringValue(strings.ReplaceAll(v.Error(), "\n", "; "))
	}
	return a
}

// Rate limits for repeated warnings and errors. A retry loop may fail many times per second.
const (
	maxLogRepeats   = 10 // lines per key in each logRepeatWindow
	logRepeatWindow = time.Minute
)

// rateLimitedLogHandler logs at most maxLogRepeats identical warnings or errors per logRepeatWindow. By the end of
// the window, it also logs the last suppressed record, with the number of the others in "not_logged".
type rateLimitedLogHandler struct {
	slog.Handler
	limiter        *loglimit.Limiter
	flushOutput    func() // nil if the output is synchronous
	callerIdentity string // from the attributes given to With; see callerIdentityFromAttrs
}

func newRateLimitedLogHandler(h slog.Handler) rateLimitedLogHandler {
	return rateLimitedLogHandler{Handler: h, limiter: loglimit.New(maxLogRepeats, logRepeatWindow)}
}

func (h rateLimitedLogHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return h.Handler.Handle(ctx, r)
	}
	last := r.Clone() // the report outlives this call
	report := func(suppressed int) {
		if suppressed > 1 {
			last.AddAttrs(slog.Int("not_logged", suppressed-1))
		}
		_ = h.Handler.Handle(ctx, last) // slog.Logger ignores this error too
	}
	if !h.limiter.AllowOrReport(logDedupKey(r)+h.callerIdentity, report) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// logDedupKey returns the key by which repeated log records are recognized. It consists of the message, the "code" and
// "err" attributes, and the attributes that identify the caller (see callerIdentityFromAttrs). Digits are removed from
// the message, "code" and "err", so that records that differ only in a port or a count have the same key.
func logDedupKey(r slog.Record) string {
	text := r.Message
	caller := ""
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "code" || a.Key == "err" {
			text += " " + a.Value.String()
		}
		caller += callerIdentityFromAttrs(a)
		return true
	})
	return digitsPattern.ReplaceAllString(text, "") + caller
}

// callerIdentityFromAttrs returns the attributes that identify who made a request: the name of the API key, the remote
// address and the user ID. They are part of the logDedupKey, so each caller is rate limited separately. Otherwise a
// caller that is rejected often would suppress the records about all others.
func callerIdentityFromAttrs(attrs ...slog.Attr) (text string) {
	for _, a := range attrs {
		if a.Key == "key" || a.Key == "from" || a.Key == "uid" {
			text += " " + a.Value.String()
		}
	}
	return text
}

var digitsPattern = regexp.MustCompile("[0-9]+")

func (h rateLimitedLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.Handler = h.Handler.WithAttrs(attrs)
	h.callerIdentity += callerIdentityFromAttrs(attrs...)
	return h
}

func (h rateLimitedLogHandler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	return h
}
