package cli

import (
	"context"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"
)

// Log formats.
const (
	LogText = "text"
	LogJSON = "json"
)

// newLogger returns a logger that writes records at or above level, one per line. Repeated warnings and errors are
// rate limited.
func newLogger(w io.Writer, level, format string) *slog.Logger {
	var minLevel slog.Level
	_ = minLevel.UnmarshalText([]byte(level)) // --log-level accepts only slog's level names
	options := &slog.HandlerOptions{Level: minLevel, ReplaceAttr: replaceAttr}
	if format == LogJSON {
		return slog.New(limitRepeats(slog.NewJSONHandler(w, options)))
	}
	return slog.New(limitRepeats(slog.NewTextHandler(w, options)))
}

// replaceAttr drops empty strings and joins the lines of a multiline error with semicolons.
func replaceAttr(_ []string, a slog.Attr) slog.Attr {
	switch v := a.Value.Any().(type) {
	case string:
		if v == "" {
			return slog.Attr{}
		}
	case error:
		a.Value = slog.StringValue(strings.ReplaceAll(v.Error(), "\n", "; "))
	}
	return a
}

// Rate limits for repeated warnings and errors. A retry loop may fail many times per second.
const (
	maxRepeats    = 10 // lines per key in each repeatWindow
	repeatWindow  = time.Minute
	maxRepeatKeys = 1000 // distinct keys tracked
)

// rateLimitedHandler logs at most maxRepeats identical warnings or errors per repeatWindow. The next such line that
// is logged reports how many were suppressed.
type rateLimitedHandler struct {
	slog.Handler
	counter *repeatCounter
	caller  string // from the attributes given to With; see callerKey
}

// repeatCounter counts log lines by key. It is safe for concurrent use.
type repeatCounter struct {
	mu      sync.Mutex
	windows map[string]*logWindow
}

type logWindow struct {
	start             time.Time
	lines, suppressed int
}

func limitRepeats(h slog.Handler) slog.Handler {
	return rateLimitedHandler{Handler: h, counter: &repeatCounter{windows: map[string]*logWindow{}}}
}

func (h rateLimitedHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return h.Handler.Handle(ctx, r)
	}
	pass, suppressed := h.counter.count(dedupKey(r)+h.caller, r.Time)
	if !pass {
		return nil
	}
	if suppressed > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("not_logged", suppressed))
	}
	return h.Handler.Handle(ctx, r)
}

// dedupKey returns the key under which log lines count as identical. It consists of the message, code and error, plus
// the caller. Digits are removed from the first three so that ports and counts may differ.
func dedupKey(r slog.Record) string {
	text, caller := r.Message, ""
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "code" || a.Key == "err" {
			text += " " + a.Value.String()
		}
		caller += callerKey(a)
		return true
	})
	return digits.ReplaceAllString(text, "") + caller
}

// callerKey returns the API key, address and user ID found in attrs. Including them in the key prevents one
// frequently rejected caller from hiding the others.
func callerKey(attrs ...slog.Attr) (text string) {
	for _, a := range attrs {
		if a.Key == "key" || a.Key == "from" || a.Key == "uid" {
			text += " " + a.Value.String()
		}
	}
	return text
}

var digits = regexp.MustCompile("[0-9]+")

// count reports whether a line should be logged now, and how many identical lines were suppressed before it.
func (l *repeatCounter) count(key string, now time.Time) (pass bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.windows[key]
	if w == nil || now.Sub(w.start) >= repeatWindow {
		if w != nil {
			suppressed = w.suppressed
		} else if len(l.windows) >= maxRepeatKeys {
			clear(l.windows)
		}
		l.windows[key] = &logWindow{start: now, lines: 1}
		return true, suppressed
	}
	if w.lines++; w.lines > maxRepeats {
		w.suppressed++
		return false, 0
	}
	return true, 0
}

func (h rateLimitedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return rateLimitedHandler{h.Handler.WithAttrs(attrs), h.counter, h.caller + callerKey(attrs...)}
}

func (h rateLimitedHandler) WithGroup(name string) slog.Handler {
	return rateLimitedHandler{h.Handler.WithGroup(name), h.counter, h.caller}
}
