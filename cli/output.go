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

// outputFlag is the --output flag of the commands that can print JSON.
type outputFlag struct {
	Output string `flag:"output" placeholder:"FORMAT" enum:"text,json" default:"text" help:"Output format: text or json."`
}

func (o *outputFlag) json() bool { return o.Output == "json" }

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	null, _ := os.Stat(os.DevNull) // also a character device
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && !os.SameFile(info, null)
}

// printer writes a command's output. It records the first write error, which then fails the command.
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

// table prints rows in aligned columns. The first row is the header. An empty cell is shown as a dash.
func (p *printer) table(rows [][]string) {
	var text strings.Builder
	columns := tabwriter.NewWriter(&text, 0, 0, columnGap, ' ', 0)
	for _, row := range rows {
		var cells []string
		for _, cell := range row {
			cells = append(cells, sanitize(cmp.Or(cell, "-")))
		}
		fmt.Fprintln(columns, strings.Join(cells, "\t"))
	}
	columns.Flush()
	p.write(text.String())
}

// sanitize replaces unprintable characters so that owners, reasons and metadata cannot inject terminal control
// sequences.
func sanitize(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '\uFFFD'
	}, text)
}

const (
	maxBacklog   = 1000            // pending writes
	auditBacklog = 16000           // pending audit log writes: 3 s of heavy locking
	flushTimeout = 1 * time.Second // how long flush waits
)

// asyncWriter writes in the background, so that a blocked or closed reader cannot stall a sidecar or a supervisor.
// Writes that overflow the backlog are dropped and counted. All methods are safe for concurrent use.
type asyncWriter struct {
	dst          io.Writer
	report       func(dropped int) // called in the background once writes succeed again
	backlog      chan func()
	dropped      atomic.Int64 // since the last report
	totalDropped atomic.Int64 // never reset
}

func newAsyncWriter(to io.Writer, capacity int, report func(dropped int)) *asyncWriter {
	w := &asyncWriter{dst: to, report: report, backlog: make(chan func(), capacity)}
	go func() { // runs for the lifetime of the process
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
	w.totalDropped.Add(1)
}

func (w *asyncWriter) write(line []byte) {
	if _, err := w.dst.Write(line); err != nil {
		w.drop()
	} else if dropped := w.dropped.Swap(0); dropped > 0 {
		w.report(int(dropped))
	}
}

// flush waits until all pending writes are done or flushTimeout has passed.
func (w *asyncWriter) flush() {
	written, timeout := make(chan struct{}), time.After(flushTimeout)
	select {
	case w.backlog <- func() { close(written) }:
	case <-timeout:
		return
	}
	select {
	case <-written:
	case <-timeout:
	}
}

// progressReporter prints the progress of a long-running command to stderr. It never blocks and is safe for
// concurrent use.
type progressReporter struct {
	c              *invocation
	out            *asyncWriter
	start          time.Time
	giveUp         context.CancelCauseFunc // aborts the command if no sidecar is found; nil means keep waiting
	sidecarTimeout time.Duration           // how long to wait for a sidecar's first response

	mu           sync.Mutex
	waitDeadline string                    // formatted time until which a round waits; may be empty
	reported     map[failureKind]time.Time // when each failure was last printed; cleared on success
	reached      bool                      // a sidecar has responded
}

// failureKind classifies failed attempts. Their messages cannot be compared, because details such as the port may
// differ each time.
type failureKind struct {
	code      string // code of the sidecar's error response
	connected bool
}

func newProgressReporter(c *invocation, giveUp context.CancelCauseFunc) *progressReporter {
	return &progressReporter{c: c, out: newAsyncWriter(c.stderr, maxBacklog, func(int) {}), start: time.Now(), giveUp: giveUp,
		sidecarTimeout: sidecarWaitTimeout, reported: map[failureKind]time.Time{}}
}

// print prints a line.
func (m *progressReporter) print(format string, args ...any) {
	fmt.Fprintf(m.out, "%s: %s\n", m.c.name, fmt.Sprintf(format, args...))
}

// setWaitDeadline sets the time that [progressReporter.reportFailure] prints as the end of a round's wait. An empty
// string clears it.
func (m *progressReporter) setWaitDeadline(clock string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waitDeadline = clock
}

// shouldReport reports whether a failure should be printed now. The first failure of each kind in a series is
// printed, and then one per failureReportInterval. A waiting round prints only the first, because cron mails all
// output.
func (m *progressReporter) shouldReport(kind failureKind) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, seen := m.reported[kind]
	due := !seen || m.waitDeadline == "" && time.Since(last) >= failureReportInterval
	if due {
		m.reported[kind] = time.Now()
	}
	return due
}

// isFailing reports whether a failure has been printed and nothing has succeeded since.
func (m *progressReporter) isFailing() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.reported) > 0
}

// reportFailure is the callback for client.WithOnRetry. It gives up if no sidecar has been reached within
// sidecarTimeout, which allows for a sidecar container that starts slightly after the command. It never gives up on a
// sidecar that has responded before, since that one is presumably restarting.
func (m *progressReporter) reportFailure(err error) {
	kind := failureKind{errorCode(err), !dialFailed(err)}
	report := m.shouldReport(kind)
	m.mu.Lock()
	deadline := m.waitDeadline
	m.reached = m.reached || kind.connected
	absent := !m.reached && time.Since(m.start) >= m.sidecarTimeout
	m.mu.Unlock()
	switch {
	case !report:
	case deadline == "":
		m.print("%s; trying again", m.c.explain(err))
	case kind.code == api.CodeNoQuorum, kind.code == api.CodeNoLeader:
		m.print("no quorum; waiting until %s", deadline)
	default:
		m.print("%s; waiting until %s", errorText(err), deadline)
	}
	if absent && m.giveUp != nil {
		m.giveUp(err)
	}
}

// recordSuccess resets the current series of failures.
func (m *progressReporter) recordSuccess() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.reported)
	m.reached = true
}

// confirm prompts the user at the terminal and returns nil if the reply is one of accept.
func (c *invocation) confirm(ctx context.Context, question string, accept ...string) error {
	errNoTerminal := &exitError{code: ExitUsage,
		text: "nothing was done: cannot prompt for confirmation; run it in a terminal, or pass --yes"}
	if c.stdin == nil || !c.host.isTerminal(c.stdin) {
		return errNoTerminal
	}
	if c.out.write(question); c.out.err != nil {
		return c.out.err
	}
	replies := make(chan string, 1)
	go func() { // after a signal, this goroutine blocks until the process exits
		text, _ := bufio.NewReader(c.stdin).ReadString('\n')
		replies <- text
	}()
	reply := ""
	select {
	case <-ctx.Done():
	case reply = <-replies:
	}
	switch {
	case slices.Contains(accept, strings.TrimSpace(reply)):
		return nil
	case reply != "":
		return errors.New("nothing was done")
	}
	c.out.line("") // terminate the prompt's line
	if ctx.Err() != nil {
		return errors.New("nothing was done: interrupted")
	}
	return errNoTerminal
}

// pollUntil calls f immediately and then at each interval, until f returns true or ctx is done.
func pollUntil(ctx context.Context, interval time.Duration, f func() (done bool)) {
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

// formatValue formats a value as a user would type it: 24h rather than 24h0m0s.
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

// formatAgo formats the time since an event.
func formatAgo(d time.Duration) string {
	if d < time.Millisecond {
		return "now"
	}
	return formatDuration(d) + " ago"
}

// formatTime formats t in the local time zone. The date is omitted if it is the same as that of now.
func (c *invocation) formatTime(t, now time.Time) string {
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
