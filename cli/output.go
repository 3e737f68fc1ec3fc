package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/sidelock/sidelock/api"
)

// outputFlag is the flag --output, of commands that can print JSON.
type outputFlag struct {
	Output string `flag:"output" placeholder:"FORMAT" enum:"text,json" default:"text" help:"Format of the output: text or json."`
}

func (o *outputFlag) json() bool { return o.Output == "json" }

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	null, _ := os.Stat(os.DevNull) // is a character device too
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && !os.SameFile(info, null)
}

// printer writes the output of a command. It keeps its first error, with which the command fails.
type printer struct {
	w   io.Writer
	err error
}

func (p *printer) write(s string) {
	if p.err == nil {
		_, p.err = io.WriteString(p.w, s)
	}
}

// json prints one document, indented.
func (p *printer) json(document any) {
	encoder := json.NewEncoder(p.w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if p.err == nil {
		p.err = encoder.Encode(document)
	}
}

func (p *printer) line(format string, args ...any) { p.write(fmt.Sprintf(format, args...) + "\n") }

// table prints rows in columns. The first row has the names of the columns. An empty cell is shown
// as a dash.
func (p *printer) table(rows [][]string) {
	var text strings.Builder
	columns := tabwriter.NewWriter(&text, 0, 0, columnGap, ' ', 0)
	for _, row := range rows {
		var cells []string
		for _, cell := range row {
			cells = append(cells, safe(cmp.Or(cell, "-")))
		}
		fmt.Fprintln(columns, strings.Join(cells, "\t"))
	}
	columns.Flush()
	p.write(text.String())
}

// safe replaces unprintable characters, so that owners, reasons and metadata cannot control the
// terminal.
func safe(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '\uFFFD'
	}, text)
}

const (
	maxBacklog   = 1000            // writes that are not done yet
	auditBacklog = 16000           // likewise, of the audit log: 3 s of many short locks
	flushWithin  = 1 * time.Second // how long flush waits
)

// asyncWriter writes in the background. A blocked or closed reader thus delays neither a sidecar
// nor the guard of a command. Writes that do not fit the backlog are dropped and counted. All
// methods are safe for concurrent use.
type asyncWriter struct {
	to      io.Writer
	report  func(dropped int) // called in the background when a write succeeds again
	backlog chan func()
	dropped atomic.Int64 // since the last report
	lost    atomic.Int64 // in total
}

func newAsyncWriter(to io.Writer, room int, report func(dropped int)) *asyncWriter {
	w := &asyncWriter{to: to, report: report, backlog: make(chan func(), room)}
	go func() { // for as long as the process lives
		for next := range w.backlog {
			next()
		}
	}()
	return w
}

// Write queues p, which should be one line. It never blocks and never fails.
func (w *asyncWriter) Write(p []byte) (int, error) {
	line := bytes.Clone(p)
	select {
	case w.backlog <- func() { w.write(line) }:
	default:
		w.drop()
	}
	return len(p), nil
}

func (w *asyncWriter) drop() {
	w.dropped.Add(1)
	w.lost.Add(1)
}

func (w *asyncWriter) write(line []byte) {
	if _, err := w.to.Write(line); err != nil {
		w.drop()
	} else if dropped := w.dropped.Swap(0); dropped > 0 {
		w.report(int(dropped))
	}
}

// flush waits until everything is written, but no longer than flushWithin.
func (w *asyncWriter) flush() {
	written, late := make(chan struct{}), time.After(flushWithin)
	select {
	case w.backlog <- func() { close(written) }:
	case <-late:
		return
	}
	select {
	case <-written:
	case <-late:
	}
}

// messages prints to stderr what a long-running command does. It never blocks, and is safe for
// concurrent use.
type messages struct {
	c      *call
	out    *asyncWriter
	began  time.Time
	giveUp context.CancelCauseFunc // ends the command if there is no sidecar; nil: it waits for one
	within time.Duration           // until a sidecar must have answered

	mu       sync.Mutex
	waits    string                    // until when a round waits for the group; "": it does not say
	reported map[failureKind]time.Time // last reports of failures; empty after a success
	reached  bool                      // a sidecar has answered
}

// failureKind groups failed attempts. Their texts can differ each time, for example by a port.
type failureKind struct {
	code      string // of a sidecar's refusal
	connected bool
}

func newMessages(c *call, giveUp context.CancelCauseFunc) *messages {
	return &messages{c: c, out: newAsyncWriter(c.stderr, maxBacklog, func(int) {}), began: time.Now(), giveUp: giveUp,
		within: sidecarWithin, reported: map[failureKind]time.Time{}}
}

// print prints a line.
func (m *messages) print(format string, args ...any) {
	fmt.Fprintf(m.out, "%s: %s\n", m.c.name, fmt.Sprintf(format, args...))
}

// waitsUntil changes what [messages.failedAttempt] says of the time for which a round waits; "": nothing.
func (m *messages) waitsUntil(clock string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waits = clock
}

// isDue reports whether to print a failure now: the first one of each kind in a series, and then one in every
// failureEvery. A round that waits prints only the first one, because cron sends each line by mail.
func (m *messages) isDue(kind failureKind) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, before := m.reported[kind]
	due := !before || m.waits == "" && time.Since(last) >= failureEvery
	if due {
		m.reported[kind] = time.Now()
	}
	return due
}

// isFailing reports whether a failure was printed, and nothing has succeeded since.
func (m *messages) isFailing() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.reported) > 0
}

// failedAttempt is the callback for client.WithOnRetry. It gives up if no sidecar was there in time. In a
// container, the sidecar may start a moment after the command. A sidecar that has answered once is only restarting.
func (m *messages) failedAttempt(err error) {
	kind := failureKind{errorCode(err), !dialFailed(err)}
	report := m.isDue(kind)
	m.mu.Lock()
	waits := m.waits
	m.reached = m.reached || kind.connected
	absent := !m.reached && time.Since(m.began) >= m.within
	m.mu.Unlock()
	switch {
	case !report:
	case waits == "":
		m.print("%s; trying again", m.c.explain(err))
	case kind.code == api.NoQuorum, kind.code == api.NoLeader:
		m.print("no majority: waits until %s", waits)
	default:
		m.print("%s; waits until %s", plainError(err), waits)
	}
	if absent && m.giveUp != nil {
		m.giveUp(err)
	}
}

// succeeded ends a series of failures.
func (m *messages) succeeded() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.reported)
	m.reached = true
}

// ask puts a question to the user at the terminal, and returns nil if the answer is one of accept.
func (c *call) ask(ctx context.Context, question string, accept ...string) error {
	nobody := &exitError{code: ExitUsage,
		text: "nothing was done: nobody can be asked here. Run it on a terminal, or say --yes"}
	if c.stdin == nil || !c.host.terminal(c.stdin) {
		return nobody
	}
	if c.out.write(question); c.out.err != nil {
		return c.out.err
	}
	answers := make(chan string, 1)
	go func() { // after a signal this goroutine blocks until the process ends
		text, _ := bufio.NewReader(c.stdin).ReadString('\n')
		answers <- text
	}()
	answer := ""
	select {
	case <-ctx.Done():
	case answer = <-answers:
	}
	switch {
	case slices.Contains(accept, strings.TrimSpace(answer)):
		return nil
	case answer != "":
		return errors.New("nothing was done")
	}
	c.out.line("") // ends the line of the question
	if ctx.Err() != nil {
		return errors.New("nothing was done: interrupted")
	}
	return nobody
}

// repeat calls f, and again at each interval, until f returns true or ctx ends.
func repeat(ctx context.Context, interval time.Duration, f func() (done bool)) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for !f() {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// formatDuration formats a duration with its two largest units.
func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < 0:
		return "-" + formatDuration(-d)
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 10*time.Second:
		return d.Truncate(100 * time.Millisecond).String()
	case d < time.Hour:
		return formatValue(d.Truncate(time.Second))
	case d < day:
		return formatValue(d.Truncate(time.Minute))
	case d%day < time.Hour:
		return fmt.Sprintf("%dd", d/day)
	}
	return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
}

// formatValue formats a value as people type it: 24h, not 24h0m0s.
func formatValue(value any) string {
	text := fmt.Sprint(value)
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// ago formats the time since an event.
func ago(d time.Duration) string {
	if d < time.Millisecond {
		return "now"
	}
	return formatDuration(d) + " ago"
}

// formatTime formats a time in the zone of this machine. It omits the date if that is the date of
// now.
func (c *call) formatTime(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	t, now = t.In(c.host.zone), now.In(c.host.zone)
	if t.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return t.Format(time.TimeOnly)
	}
	return t.Format(time.DateTime)
}

// plural formats a number of things, such as 1 lock or 2 locks.
func plural(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// formatLimit formats the maximum number of holders of a lock; 0 means no limit.
func formatLimit(limit int) string {
	switch limit {
	case 0:
		return "shared"
	case 1:
		return "exclusive"
	}
	return fmt.Sprintf("limit %d", limit)
}
