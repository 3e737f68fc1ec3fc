package recipes_test

import (
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// bindings maps the sample values on a page to actual ones. Tokens and lease IDs are bound when they first appear,
// whereas indexes and event IDs map to the most recent actual value.
type bindings struct {
	leases  map[string]string
	tokens  map[uint64]uint64
	cursors map[string]string // index=913, or 913.1
}

func newBindings() *bindings {
	return &bindings{leases: map[string]string{}, tokens: map[uint64]uint64{}, cursors: map[string]string{}}
}

func (b *bindings) clone() *bindings {
	return &bindings{maps.Clone(b.leases), maps.Clone(b.tokens), maps.Clone(b.cursors)}
}

// substitute replaces the sample values in a command with the actual ones.
func (b *bindings) substitute(command string) string {
	for page, real := range b.leases {
		command = strings.ReplaceAll(command, page, real)
	}
	for page, real := range b.tokens {
		command = strings.ReplaceAll(command, fmt.Sprint(page), fmt.Sprint(real))
	}
	for page, real := range b.cursors {
		command = regexp.MustCompile(`\b`+regexp.QuoteMeta(page)+`\b`).ReplaceAllLiteralString(command, real)
	}
	return command
}

const durationTolerance = 5 * time.Second // allowed difference between durations

// variableParts lists the patterns on a page that are not compared literally, each with the pattern that the actual
// output must match instead. Captured groups are checked further by bind.
var variableParts = []struct{ page, came string }{
	{`…`, `.*?`},
	{`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z`, `\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z`},
	{`\bsl_[A-Z0-9]{26}\b`, `(sl_[A-Z0-9]{26})`},
	{`\bsl_explicit-[A-Z0-9]{26}\b`, `(sl_explicit-[A-Z0-9]{26})`},
	{`\b\d{16}\b`, `(\d{16})`},
	{`"index":\d+`, `("index":\d+)`},
	{`"id":"\d+\.\d+-\w{8}"`, `("id":"\d+\.\d+-\w{8}")`},
	{`^id: \d+\.\d+-\w{8}$`, `id: \d+\.\d+-\w{8}`},
	{`"[a-z_]+_ms":\d+`, `("[a-z_]+_ms":\d+)`},
	{`\b\d+\.\d{3} s\b`, `([\d.]+ s)`},
}

var anyVariablePart = func() *regexp.Regexp {
	var all []string
	for _, p := range variableParts {
		all = append(all, p.page)
	}
	return regexp.MustCompile(strings.Join(all, "|"))
}()

// match compares a line on the page with a line of output, and records new bindings if they match.
func (b *bindings) match(page, got string) error {
	page = compactJSON(page)
	var pattern strings.Builder
	var captured []string
	at := 0
	for _, span := range anyVariablePart.FindAllStringIndex(page, -1) {
		pattern.WriteString(regexp.QuoteMeta(page[at:span[0]]))
		piece := page[span[0]:span[1]]
		for _, p := range variableParts {
			if regexp.MustCompile(`^(?:` + p.page + `)$`).MatchString(piece) {
				pattern.WriteString(p.came)
				if strings.HasPrefix(p.came, "(") {
					captured = append(captured, piece)
				}
				break
			}
		}
		at = span[1]
	}
	pattern.WriteString(regexp.QuoteMeta(page[at:]))
	found := regexp.MustCompile(`^` + pattern.String() + `$`).FindStringSubmatch(got)
	if found == nil {
		return fmt.Errorf("the page has %s", page)
	}
	trial := b.clone()
	for i, piece := range captured {
		if err := trial.bind(piece, found[i+1]); err != nil {
			return err
		}
	}
	*b = *trial
	return nil
}

func (b *bindings) bind(page, got string) error {
	switch {
	case strings.HasPrefix(page, "sl_"):
		for p, r := range b.leases {
			if (p == page) != (r == got) {
				return fmt.Errorf("lease %s is %s on the page, which was %s before", got, page, r)
			}
		}
		b.leases[page] = got
		return nil
	case strings.HasPrefix(page, `"index":`):
		b.cursors["index="+page[len(`"index":`):]] = "index=" + got[len(`"index":`):]
		return nil
	case strings.HasPrefix(page, `"id":`):
		b.cursors[strings.Trim(page[len(`"id":`):], `"`)] = strings.Trim(got[len(`"id":`):], `"`)
		return nil
	case strings.HasPrefix(page, `"`):
		return compareMembers(page, got)
	case strings.HasSuffix(page, " s"):
		p, err1 := time.ParseDuration(strings.ReplaceAll(page, " ", ""))
		r, err2 := time.ParseDuration(strings.ReplaceAll(got, " ", ""))
		if err1 != nil || err2 != nil || !isPlausibleDelay(r-p) {
			return fmt.Errorf("%s, on the page %s", got, page)
		}
		return nil
	}
	p, r := mustParse(page), mustParse(got)
	for p2, r2 := range b.tokens { // actual tokens must be ordered like those on the page
		if (p2 == p) != (r2 == r) || (p2 < p) != (r2 < r) {
			return fmt.Errorf("token %d is %d on the page, where %d stands for %d", r, p, p2, r2)
		}
	}
	b.tokens[p] = r
	return nil
}

// compareMembers compares two JSON members whose names end in _ms. A TTL must match exactly, and other durations
// approximately.
func compareMembers(page, got string) error {
	key, value, _ := strings.Cut(page, ":")
	key2, value2, _ := strings.Cut(got, ":")
	delay := (time.Duration(mustParse(value2)) - time.Duration(mustParse(value))) * time.Millisecond
	if strings.HasSuffix(key, `_for_ms"`) || strings.HasSuffix(key, `_in_ms"`) { // these count down
		delay = -delay
	}
	if key != key2 || !isPlausibleDelay(delay) || key == `"ttl_ms"` && delay != 0 {
		return fmt.Errorf("%s, on the page %s", got, page)
	}
	return nil
}

// isPlausibleDelay reports whether the output may be that much later than the page shows. A busy machine can make it
// much later, but not earlier.
func isPlausibleDelay(delay time.Duration) bool {
	limit := testenv.Timeout
	if testenv.Timing() {
		limit = durationTolerance
	}
	return -durationTolerance < delay && delay < limit
}

// mustParse parses a string that is known to consist of digits.
func mustParse(digits string) uint64 {
	n, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

// compactJSON removes insignificant spaces from a line of JSON, to match sidelock's output.
func compactJSON(line string) string {
	prefix := ""
	if rest, ok := strings.CutPrefix(line, "data: "); ok {
		prefix, line = "data: ", rest
	}
	if !strings.HasPrefix(line, "{") && !strings.HasPrefix(line, "[") {
		return prefix + line
	}
	var b strings.Builder
	for part, text := range splitQuoted(line) {
		if !text {
			part = strings.ReplaceAll(part, " ", "")
		}
		b.WriteString(part)
	}
	return prefix + b.String()
}

func TestBindings_Match_IsStrict(t *testing.T) {
	for _, c := range []struct {
		page, came string
		ok         bool
	}{
		{"work", "work", true},
		{"work", "work ", false},
		{"work.", "works", false},
		{"work … done", "work 1 2 done", true},
		{"work … done", "work 1 2 don", false},
		{`{"a": 1, "b": [true]}`, `{"a":1,"b":[true]}`, true},
		{`{"a": "x y"}`, `{"a":"x y"}`, true},
		{`{"a": "x y"}`, `{"a":"xy"}`, false},
		{`{"a": 1}`, `{"a":2}`, false},
		{`{"a": 1}`, `{"a":1,"b":2}`, false},
		{`{"a": 1, …}`, `{"a":1,"b":2}`, true},
		{`{"a": 1, …}`, `{"a":1}`, false},
		{`{"index": 1}`, `{"index":2}`, true},
		{`{"id": "1.1-3f2a9c1e"}`, `{"id":"22.2-756ca6e8"}`, true},
		{`{"id": "1.1-3f2a9c1e"}`, `{"id":"n1"}`, false},
		{`{"at": "2026-01-05T09:30:00.491Z"}`, `{"at":"2027-11-24T08:40:09.447Z"}`, true},
		{`{"at": "2026-01-05T09:30:00.491Z"}`, `{"at":"2027-11-24"}`, false},
		{`{"held_ms": 10}`, `{"held_ms":900}`, true},
		{`{"held_ms": 10}`, `{"held_ms":90000}`, false},
		{`{"held_ms": 9000}`, `{"held_ms":10}`, false},
		{`{"valid_for_ms": 10}`, `{"valid_for_ms":9000}`, false},
		{"held 1.011 s", "held 1.5 s", true},
		{"held 1.011 s", "held 1011 s", false},
		{`{"ttl_ms": 1000}`, `{"ttl_ms":1001}`, false},
		{`data: {"valid_for_ms": 10}`, `data: {"valid_for_ms":11}`, true},
		{`1763846400000041 1763846400000042`, `1763846400000091 1763846400000099`, true},
		{`1763846400000041 1763846400000042`, `1763846400000099 1763846400000091`, false},
		{`1763846400000041 1763846400000041`, `1763846400000091 1763846400000092`, false},
		{`1763846400000041 1763846400000042`, `1763846400000091 1763846400000091`, false},
		{"sl_AAAAAAAAAAAAAAAAAAAAAAAAAA sl_AAAAAAAAAAAAAAAAAAAAAAAAAA", "sl_BBBBBBBBBBBBBBBBBBBBBBBBBB sl_BBBBBBBBBBBBBBBBBBBBBBBBBB", true},
		{"sl_AAAAAAAAAAAAAAAAAAAAAAAAAA sl_AAAAAAAAAAAAAAAAAAAAAAAAAA", "sl_BBBBBBBBBBBBBBBBBBBBBBBBBB sl_CCCCCCCCCCCCCCCCCCCCCCCCCC", false},
		{"sl_AAAAAAAAAAAAAAAAAAAAAAAAAA sl_AAAAAAAAAAAAAAAAAAAAAAAAAB", "sl_BBBBBBBBBBBBBBBBBBBBBBBBBB sl_BBBBBBBBBBBBBBBBBBBBBBBBBB", false},
	} {
		if err := newBindings().match(c.page, c.came); (err == nil) != c.ok {
			t.Errorf("%s and %s: %v", c.page, c.came, err)
		}
	}
}
