package lease

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false,
	"regenerate the results in testdata/*.txt (and the next release's snapshot) from the current state machine")

// TestTranscripts runs the scripts in testdata. An unindented line is a command, and the indented lines below it are
// its expected output. The -update flag rewrites the output; review the diff before accepting it.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := runScript(t, string(want))
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			a, b := strings.Split(got, "\n"), strings.Split(string(want), "\n")
			for i := range min(len(a), len(b)) {
				if a[i] != b[i] {
					t.Fatalf("line %d\n got %q\nwant %q", i+1, a[i], b[i])
				}
			}
			if len(a) != len(b) {
				t.Fatalf("%d lines, want %d", len(a), len(b))
			}
		})
	}
}

// runScript runs a transcript and returns it with the actual output.
func runScript(t *testing.T, script string) string {
	s := &scriptRunner{fixture: newFixture(t), sidecars: map[string]SessionID{}, labels: map[string]Command{}}
	var out strings.Builder
	for number, line := range strings.Split(strings.TrimRight(script, "\n"), "\n") {
		if strings.HasPrefix(line, "  ") {
			continue // output of the previous run
		}
		out.WriteString(line + "\n")
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		answers, err := s.runLine(line)
		if err != nil {
			t.Fatalf("line %d: %s: %v", number+1, line, err)
		}
		for _, a := range answers {
			out.WriteString("    " + a + "\n")
		}
	}
	return out.String()
}

// scriptRunner runs a transcript on a fixture whose leases, sidecars and commands have names.
type scriptRunner struct {
	*fixture
	sidecars map[string]SessionID
	labels   map[string]Command
}

// runLine runs one line. A line is either a command, optionally prefixed with `label:` so that it can be repeated
// later, or one of:
//
//	after 5s            advance the time and apply a tick
//	again LABEL         deliver the same command again, as a duplicating or delaying network would
//	delay LABEL: …      send a command that stays in flight until "again" delivers it
//	show lock NAME      print the result of a query
//	leader change       elect a new Raft leader; the old leader's pending entries keep the old term
//	stale: …            a command in an entry stamped by the old Raft leader
//	snapshot            restart the node from a snapshot
func (s *scriptRunner) runLine(line string) ([]string, error) {
	words := strings.Fields(line)
	switch words[0] {
	case "after":
		d, err := time.ParseDuration(words[1])
		if err != nil {
			return nil, err
		}
		s.tick(d)
		return s.appendEvents(nil), nil
	case "again":
		c, ok := s.labels[words[1]]
		if !ok {
			return nil, fmt.Errorf("no command has this label")
		}
		return s.applyAndDescribe(c), nil
	case "show":
		return s.show(words[1], words[2])
	case "snapshot":
		s.restore()
		return nil, nil
	case "leader":
		s.term++
		return nil, nil
	case "stale:":
		c, err := s.parse(words[1:])
		if err != nil {
			return nil, err
		}
		s.index++
		results, _ := s.s.Apply(s.index, s.term, Entry{Term: s.term - 1, Now: s.now.Add(time.Hour), Commands: []Command{c}})
		return []string{fmt.Sprintf("ignored: %d results", len(results))}, nil
	}
	label, delayed := "", words[0] == "delay"
	if delayed {
		words = words[1:]
	}
	if strings.HasSuffix(words[0], ":") {
		label, words = strings.TrimSuffix(words[0], ":"), words[1:]
	}
	c, err := s.parse(words)
	if err != nil {
		return nil, err
	}
	s.labels[label] = c
	if delayed {
		return nil, nil
	}
	return s.applyAndDescribe(c), nil
}

// applyAndDescribe applies a command and describes its result, followed by its events.
func (s *scriptRunner) applyAndDescribe(c Command) []string {
	result := s.apply(c)[0]
	return s.appendEvents([]string{describeResult(&result)})
}

// parse reads a command: VERB [NAME] by=LEASE and parameters.
func (s *scriptRunner) parse(words []string) (Command, error) {
	c := Command{Space: Locks, TTL: 15 * time.Second, Limit: 1}
	verbs := map[string]Op{"acquire": OpAcquire, "campaign": OpAcquire, "renew": OpRenew, "release": OpRelease,
		"resign":  OpRelease,
		"endwait": OpEndWait, "disconnect": OpDisconnect, "detach": OpDetach, "force": OpForceRelease, "lease": OpCreateLease, "heartbeat": OpRenewLease, "revoke": OpRevokeLease,
		"keepalive": OpKeepAlive}
	verb := words[0]
	op, ok := verbs[verb]
	if !ok {
		return c, fmt.Errorf("no such command")
	}
	c.Op = op
	if verb == "campaign" || verb == "resign" {
		c.Space, c.Wait = Elections, verb == "campaign"
	}
	sidecar := "n1"
	for _, w := range words[1:] {
		key, arg, given := strings.Cut(w, "=")
		if err := s.parameter(&c, key, arg, given, &sidecar); err != nil {
			return c, fmt.Errorf("%s: %w", w, err)
		}
	}
	if c.Op == OpKeepAlive {
		c = Command{Op: op, Renewals: []Renewal{{Space: c.Space, Name: c.Name, Lease: c.Lease, Attempt: c.Attempt, Hold: c.Hold}}}
	}
	if _, ok := s.sidecars[sidecar]; !ok {
		s.sidecars[sidecar] = s.openSession(sidecar)
	}
	c.Session = s.sidecars[sidecar]
	return s.assignID(c), nil
}

func (s *scriptRunner) parameter(c *Command, key, arg string, given bool, sidecar *string) error {
	duration := func(to *time.Duration) (err error) {
		*to, err = time.ParseDuration(arg)
		return err
	}
	number := func() uint64 {
		n, _ := strconv.ParseUint(arg, 10, 64)
		return n
	}
	switch {
	case !given && key == "wait":
		c.Wait = true
	case !given && key == "hold":
		c.Hold = true
	case !given && key == "told":
		c.GrantDelivered = true
	case !given && key == "not_started":
		c.NotStarted = true
	case !given && key == "latest":
		c.SupersedesEarlier = true
	case !given && key == "immediate":
		c.Immediate = true
	case !given && key == "shared":
		c.Limit, c.Fields = 0, c.Fields|FieldLimit
	case !given && key == "election":
		c.Space = Elections
	case !given && c.Name == "":
		c.Name = key
	case key == "by":
		c.Lease, c.Owner = id(arg), arg
	case key == "ttl":
		c.Fields |= FieldTTL
		return duration(&c.TTL)
	case key == "round":
		c.Fields |= FieldRound
		c.Round = &RoundRequest{Name: arg}
	case key == "max_attempts":
		c.Round.MaxRuns = uint32(number())
	case key == "exit_code":
		c.ExitCode = new(uint8(number()))
	case key == "limit":
		c.Limit, c.Fields = uint32(number()), c.Fields|FieldLimit
	case key == "value":
		c.Value, c.Fields = arg, c.Fields|FieldValue
	case key == "attempt":
		c.Attempt = number()
	case key == "token":
		c.Token = Token(number())
	case key == "reason":
		c.Message = arg
	case key == "cancels":
		c.CancelSeq = s.labels[arg].Seq
	case key == "via":
		*sidecar = arg
	default:
		return fmt.Errorf("no such parameter")
	}
	return nil
}

// describeResult returns a one-line summary of what the caller learns from a result.
func describeResult(r *Result) string {
	if r.Code != OK {
		parts := []string{string(r.Code)}
		add := func(format string, yes bool, args ...any) {
			if yes {
				parts = append(parts, fmt.Sprintf(format, args...))
			}
		}
		add("%v %v ago", r.Reason != NotEnded && r.Code == LeaseEnded, r.Reason, r.EndedAgo)
		add("%v", r.Reason != NotEnded && r.Code != LeaseEnded, r.Reason)
		add("because %s", r.Message != "", r.Message)
		add("wrong: %s", r.Param != "", r.Param)
		for i := range r.Holders {
			parts = append(parts, describeHolder(&r.Holders[i]))
		}
		add("%d in line", r.QueueLength > 0, r.QueueLength)
		add("try again in %v", r.RetryAfter > 0, r.RetryAfter)
		return strings.Join(parts, ", ")
	}
	switch {
	case r.State == Holding:
		return fmt.Sprintf("holds: token %d, %v left%s", r.Token, r.Remaining, describeCreated(r))
	case r.State == Waiting:
		return fmt.Sprintf("waits: number %d in line, %v left", r.Position, r.Remaining)
	case len(r.Claims) > 0:
		var list []string
		for _, p := range r.Claims {
			if p.State == Holding {
				list = append(list, fmt.Sprintf("holds %s with %d", p.Name, p.Token))
			} else {
				list = append(list, fmt.Sprintf("waits for %s at %d", p.Name, p.Position))
			}
		}
		return fmt.Sprintf("lease: %v left, %s", r.Remaining, strings.Join(list, ", "))
	case r.Remaining > 0 && r.Token == 0:
		return fmt.Sprintf("lease: %v left%s", r.Remaining, describeCreated(r))
	case r.Token != 0:
		return fmt.Sprintf("done: token %d", r.Token)
	}
	return "done"
}

func describeCreated(r *Result) string {
	if r.Created {
		return ", new"
	}
	return ""
}

func describeHolder(h *Holder) string {
	switch {
	case h.EndReason == ForceReleased:
		return fmt.Sprintf("%s was forced out and may believe for %v more", h.Owner, h.ExpiresIn)
	case h.EndReason != NotEnded:
		return fmt.Sprintf("%s has ended and its place is taken for %v more", h.Owner, h.ExpiresIn)
	}
	return fmt.Sprintf("held by %s for %v, %v left", h.Owner, h.Held, h.ExpiresIn)
}

// appendEvents appends descriptions of the last entry's events to list.
func (s *scriptRunner) appendEvents(list []string) []string {
	for i := range s.events {
		e := &s.events[i]
		text := fmt.Sprintf("* %s: %s %s", e.Name, e.Owner, e.Kind)
		if e.Kind == EventGranted {
			text += fmt.Sprintf(" token %d", e.Token)
			if e.Waited > 0 {
				text += fmt.Sprintf(" after %v in line", e.Waited)
			}
		}
		if e.ExpiryDelay > 0 {
			text += fmt.Sprintf(", %v late", e.ExpiryDelay)
		}
		if e.Message != "" {
			text += " because " + e.Message
		}
		list = append(list, text)
	}
	return list
}

func (s *scriptRunner) show(kind, name string) ([]string, error) {
	space := map[string]Space{"lock": Locks, "election": Elections}[kind]
	a := s.s.Query(Query{Kind: QueryResource, Space: space, Name: name})
	if a.Code != OK {
		return nil, fmt.Errorf("%s", a.Code)
	}
	var list []string
	for i := range a.Info.Holders {
		h := &a.Info.Holders[i]
		text := fmt.Sprintf("%s, token %d", describeHolder(h), h.Token)
		if h.Value != "" {
			text += ", value " + h.Value
		}
		list = append(list, text)
	}
	for i, w := range a.Info.Queue {
		list = append(list, fmt.Sprintf("%d. %s, waiting for %v", i+1, w.Owner, w.Waiting))
	}
	if len(list) == 0 {
		list = []string{"free"}
	}
	if r := a.Info.Round; r != nil {
		list = append(list, fmt.Sprintf("round %s: run %d by %s is %v, exit code %d", r.Name, r.Run, r.Owner, r.State, r.ExitCode))
	}
	return slices.Clip(list), nil
}
