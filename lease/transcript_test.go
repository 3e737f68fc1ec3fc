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
	c := Command{Kind: KindLock, TTL: 15 * time.Second, HolderLimit: 1}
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
		c.Kind, c.Wait = KindElection, verb == "campaign"
	}
	sidecar := "n1"
	for _, w := range words[1:] {
		key, arg, given := strings.Cut(w, "=")
		if err := s.parameter(&c, key, arg, given, &sidecar); err != nil {
			return c, fmt.Errorf("%s: %w", w, err)
		}
	}
	if c.Op == OpKeepAlive {
		c = Command{Op: op, Renewals: []Renewal{{Kind: c.Kind, Name: c.Name, Lease: c.Lease, AcquireAttemptID: c.AcquireAttemptID, IsHold: c.IsHold}}}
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
		c.IsHold = true
	case !given && key == "delivered":
		c.GrantDelivered = true
	case !given && key == "not_started":
		c.JobNotStarted = true
	case !given && key == "latest":
		c.SupersedesEarlierAttempts = true
	case !given && key == "restarted": // must follow the attempt
		c.AcquireAttemptID += afterRestart
	case !given && key == "immediate":
		c.FreeImmediately = true
	case !given && key == "shared":
		c.HolderLimit = 0
	case !given && key == "election":
		c.Kind = KindElection
	case !given && c.Name == "":
		c.Name = key
	case key == "by":
		c.Lease, c.Owner = id(arg), strings.TrimPrefix(arg, ExplicitIDPrefix)
	case key == "ttl":
		c.SpecifiedFields |= FieldTTL
		return duration(&c.TTL)
	case key == "round":
		c.SpecifiedFields |= FieldRound
		c.Round = &RoundRequest{Name: arg}
	case key == "max_attempts":
		c.Round.MaxAttempts = uint32(number())
	case key == "exit_code":
		c.ExitCode = new(uint8(number()))
	case key == "limit":
		c.HolderLimit = uint32(number())
	case key == "value":
		c.ClaimValue, c.SpecifiedFields = arg, c.SpecifiedFields|FieldClaimValue
	case key == "attempt":
		c.AcquireAttemptID = number()
	case key == "token":
		c.Token = Token(number())
	case key == "reason":
		c.Message = arg
	case key == "cancels":
		c.AbandonedSeq = s.labels[arg].Seq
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
		add("%v %v ago", r.EndReason != NotEnded && r.Code == LeaseEnded, r.EndReason, r.EndedAgo)
		add("%v", r.EndReason != NotEnded && r.Code != LeaseEnded, r.EndReason)
		add("because %s", r.Message != "", r.Message)
		add("wrong: %s", r.InvalidParam != "", r.InvalidParam)
		for i := range r.Holders {
			parts = append(parts, describeHolder(&r.Holders[i]))
		}
		add("%d waiting", r.QueueLength > 0, r.QueueLength)
		add("try again in %v", r.RetryAfter > 0, r.RetryAfter)
		return strings.Join(parts, ", ")
	}
	switch {
	case r.State == ClaimHolding:
		return fmt.Sprintf("holds: token %d, %v left%s", r.Token, r.RemainingTTL, describeCreated(r))
	case r.State == ClaimWaiting:
		return fmt.Sprintf("waits: position %d, %v left", r.QueuePosition, r.RemainingTTL)
	case r.RemainingTTL > 0 && r.Token == 0:
		return fmt.Sprintf("lease: %v left%s", r.RemainingTTL, describeCreated(r))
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
	case h.EndReason == ReasonForceReleased:
		return fmt.Sprintf("%s was force-released and blocks the lock for %v more", h.Owner, h.ExpiresIn)
	case h.EndReason != NotEnded:
		return fmt.Sprintf("%s was revoked and blocks the resource for %v more", h.Owner, h.ExpiresIn)
	}
	return fmt.Sprintf("held by %s for %v, %v left", h.Owner, h.HeldFor, h.ExpiresIn)
}

// appendEvents appends descriptions of the last entry's events to list.
func (s *scriptRunner) appendEvents(list []string) []string {
	for i := range s.events {
		e := &s.events[i]
		text := fmt.Sprintf("* %s: %s %s", e.Name, e.Owner, e.Type)
		if e.Type == EventGranted {
			text += fmt.Sprintf(" token %d", e.Token)
			if e.WaitedFor > 0 {
				text += fmt.Sprintf(" after waiting %v", e.WaitedFor)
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
	space := map[string]ResourceKind{"lock": KindLock, "election": KindElection}[kind]
	a := s.s.Query(Query{Type: QueryResource, PageSize: 1000, Kind: space, Name: name})
	if a.Code != OK {
		return nil, fmt.Errorf("%s", a.Code)
	}
	var list []string
	for i := range a.Resource.Holders {
		h := &a.Resource.Holders[i]
		text := fmt.Sprintf("%s, token %d", describeHolder(h), h.Token)
		if h.ClaimValue != "" {
			text += ", value " + h.ClaimValue
		}
		list = append(list, text)
	}
	for i, w := range a.Resource.Queue {
		list = append(list, fmt.Sprintf("%d. %s, waiting for %v", i+1, w.Owner, w.WaitedFor))
	}
	if len(list) == 0 {
		list = []string{"free"}
	}
	if r := a.Resource.Round; r != nil {
		list = append(list, fmt.Sprintf("round %s: run %d by %s is %v, exit code %d", r.Name, r.Attempt, r.Owner, r.State, r.ExitCode))
	}
	return slices.Clip(list), nil
}
