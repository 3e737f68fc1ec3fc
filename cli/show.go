package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
)

// showCommand is `sidelock show NAME`.
type showCommand struct {
	Name string
	Kind string `flag:"kind" placeholder:"KIND" enum:"lock,election" help:"What NAME is: lock or election. Default: a lock, or else an election."`
	reading
}

// Run prints the holders, the queue and the history of a lock or an election.
func (s *showCommand) Run(ctx context.Context, c *call) error {
	cl, group, err := s.reader(ctx, c)
	if err != nil {
		return err
	}
	e, history, err := s.find(ctx, cl)
	if err != nil {
		return err
	}
	if s.json() {
		c.out.json(map[string]any{string(e.kind): e.answer, "history": history})
		return nil
	}
	now := time.Now()
	c.showEntry(e, group, now)
	if e.Index > 0 || e.Round != nil {
		c.showHistory(explainLosses(ctx, cl, e, mergeHistory(history)), now)
	}
	c.reportOutage(group)
	return nil
}

// find reads the state and the history. Without --kind, the name is that of a lock, unless only an
// election has a history.
func (s *showCommand) find(ctx context.Context, cl *admin.Admin) (e *entry, history *api.History, err error) {
	kind := client.Kind(cmp.Or(s.Kind, string(client.KindLock)))
	history, err = cl.History(ctx, kind, s.Name)
	if err == nil && s.Kind == "" && len(history.Events) == 0 {
		var other *api.History
		if other, err = cl.History(ctx, client.KindElection, s.Name); err == nil && len(other.Events) > 0 {
			kind, history = client.KindElection, other
		}
	}
	if err == nil {
		e, err = getEntry(ctx, cl, kind, s.Name)
	}
	return e, history, err
}

func (c *call) showEntry(e *entry, group *api.Cluster, now time.Time) {
	state := e.State
	switch {
	case e.Index == 0 && e.Round == nil:
		state += ": this name was never used, or is no longer remembered"
	case len(e.Holders) > 0 && !slices.ContainsFunc(e.Holders, func(h api.Holder) bool { return h.Ended == "" }):
		state = "not held, but its place is still taken"
	case e.value != "":
		state += ", value " + e.value
	case len(e.Holders) > 0 && e.kind == client.KindLock:
		state += ", " + formatLimit(orZero(e.Limit))
	}
	if e.Staleness > 0 {
		state += fmt.Sprintf(", as this sidecar knew it %s ago", formatDuration(e.Staleness))
	}
	c.out.line("%s %s is %s", e.kind, e.Name, safe(state))
	if r := e.Round; r != nil {
		c.out.line("")
		c.out.table([][]string{{"ROUND", "RESULT", "WHO", "BEGAN", "TOOK", "NEXT"}, c.roundRow(r, now)})
	}
	if len(e.Holders) > 0 {
		c.out.line("")
		c.showHolders(e.Holders, group, now)
	}
	if len(e.Queue) > 0 {
		rows, owners := [][]string{{"WAITING", "OWNER", "WANTS", "FOR"}}, tally{}
		for i, w := range e.Queue {
			wants := "to lead"
			if e.kind == client.KindLock {
				wants = formatLimit(orZero(w.Limit))
			}
			rows = append(rows, []string{strconv.Itoa(i + 1), w.Owner, wants, formatDuration(w.Waited.Duration())})
			owners[hostOf(w.Owner)]++
		}
		c.out.line("")
		c.out.table(rows[:min(len(rows), 1+fewRows)])
		owners.print(c.out, "waiting", "of")
	}
}

func (c *call) showHolders(holders []api.Holder, group *api.Cluster, now time.Time) {
	rows, owners := [][]string{{"HOLDER", "TOKEN", "SINCE", "FOR", "TIME LEFT", "RENEWED", "VIA"}}, tally{}
	for _, h := range holders {
		from, renewed := orZero(h.Provenance), ""
		if h.Ended == "" {
			renewed = ago(from.LastRenewedAgo.Duration())
		}
		via := from.ViaNode
		reached := slices.ContainsFunc(group.Members, func(m api.Member) bool { return m.Name == via && m.Healthy })
		if via != "" && !reached && len(group.Members) > 0 {
			via += " (unreachable)"
		}
		rows = append(rows, []string{h.Owner + formatMetadata(h.Metadata), token(h.Token),
			c.formatTime(from.GrantedAt, now), formatDuration(h.HeldFor.Duration()), timeLeft(h), renewed, via})
		owners[hostOf(h.Owner)]++
	}
	c.out.table(rows[:min(len(rows), 1+fewRows)])
	owners.print(c.out, "holders", "of")
}

// roundRow returns the row of the round that runs, or of the last one.
func (c *call) roundRow(r *api.Round, now time.Time) []string {
	result, next := r.State, ""
	if r.State == "failed" {
		result += fmt.Sprintf(" (exit code %d)", orZero(r.Exit))
	}
	if r.Run > 1 {
		result += fmt.Sprintf(", run %d", r.Run)
	}
	if r.NextAt != nil {
		next = c.formatTime(*r.NextAt, now)
		if late := now.Sub(*r.NextAt); late > 0 {
			next += fmt.Sprintf(": not begun for %s", formatDuration(late))
		}
	}
	return []string{r.Name, result, r.Owner, c.formatTime(r.BeganAt, now), formatDuration(r.Took.Duration()), next}
}

// formatMetadata formats the metadata that is shown after an owner.
func formatMetadata(metadata map[string]string) string {
	if len(metadata) == 0 {
		return ""
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		pairs = append(pairs, key+"="+metadata[key])
	}
	return " (" + strings.Join(pairs, " ") + ")"
}

// explainLosses adds to a history why the asked sidecar could not renew grants in time: the group does not
// know that. A grant that has not ended for the group gets an event of its own.
func explainLosses(ctx context.Context, cl *admin.Admin, e *entry, events []api.Past) []api.Past {
	var clients api.ClientList
	answer, _ := cl.GetJSON(ctx, "/v1/clients", url.Values{"prefix": {e.Name}, "page_size": {"1"}})
	_ = json.Unmarshal(answer, &clients) // without an answer, no loss is explained
	for _, l := range clients.Lost {
		if l.Kind != string(e.kind) || l.Name != e.Name || l.Reason != "expired" {
			continue
		}
		why := "its sidecar could not renew it in time"
		if l.NotRenewed != nil {
			why += fmt.Sprintf(" (%s)", *l.NotRenewed)
		}
		end := slices.IndexFunc(events, func(e api.Past) bool { return e.Token == l.Token && endMarks[e.Event] != "" })
		if end < 0 {
			end = len(events)
			events = append(events, api.Past{Event: "lost", Owner: l.Owner, Token: l.Token, Ago: l.LostAgo,
				At: time.Now().Add(-l.LostAgo.Duration())})
		}
		events[end].Why = cmp.Or(events[end].Why, orZero(l.Why), why)
	}
	return events
}

// showHistory prints the history of a lock or an election, the newest event last.
func (c *call) showHistory(events []api.Past, now time.Time) {
	c.out.line("")
	if len(events) == 0 {
		c.out.line("nothing is remembered of what happened to it")
		return
	}
	rows := [][]string{{"WHEN", "AGO", "WHAT", "WHO", "TOKEN", "VIA", "DETAIL"}}
	granted := map[uint64]time.Time{} // by token
	for _, e := range events {
		if e.Event == "granted" {
			granted[e.Token] = e.At
		}
		rows = append(rows, []string{c.formatTime(e.At, now), formatDuration(e.Ago.Duration()), e.Event, e.Owner,
			token(e.Token), e.ViaNode, detail(e, granted[e.Token])})
	}
	c.out.table(rows)
	showTimeLine(c.out, events)
}

// mergeHistory merges the last events with the notable ones, which the group remembers longer.
func mergeHistory(h *api.History) []api.Past {
	all := slices.Clone(h.Events)
	for _, e := range h.Notable {
		same := func(other api.Past) bool {
			return other.Event == e.Event && other.Token == e.Token && other.Owner == e.Owner && other.At.Equal(e.At)
		}
		if !slices.ContainsFunc(h.Events, same) {
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b api.Past) int { return cmp.Compare(b.Ago, a.Ago) })
	return all
}

// detail describes an event beyond its type, owner and token. granted is the time of the grant that it
// ends; zero if that is forgotten.
func detail(e api.Past, granted time.Time) string {
	var parts []string
	switch e.Event {
	case "granted":
		if waited := orZero(e.Waited); waited > 0 {
			return "waited " + formatDuration(waited.Duration())
		}
		return ""
	case "queued", "freed":
		return ""
	}
	held := orZero(e.HeldFor).Duration()
	if stalled := e.At.Sub(granted) - held; held > 0 && !granted.IsZero() && stalled > minStalled {
		parts = append(parts, fmt.Sprintf("held %s, %s of that without a Raft leader", formatDuration(held+stalled),
			formatDuration(stalled)))
	} else if held > 0 {
		parts = append(parts, "held "+formatDuration(held))
	}
	if renewed := orZero(e.LastRenewedAgo); renewed > 0 {
		parts = append(parts, "last renewed "+formatDuration(renewed.Duration())+" before")
	}
	if e.Why != "" {
		parts = append(parts, "because: "+e.Why)
	}
	return strings.Join(parts, ", ")
}

// grantLine is one grant on a time line. Its times are ages.
type grantLine struct {
	owner            string
	since, from, end time.Duration // since: its holder began to wait
	how              string        // event that ended it; "" while it lasts
}

// endMarks has the last character of a grant, by the event that ended it.
var endMarks = map[string]string{
	"": ">", "released": "|", "expired": "x", "forced": "!", "disconnected": "?",
}

const timeLineLegend = ". waited  = held, then: | released  x expired  ! forced  ? lost  > still held"

// grantLines returns the grants of a history, the first one first.
func grantLines(events []api.Past) (lines []grantLine) {
	grants := map[uint64]grantLine{}
	for _, e := range events {
		g, known := grants[e.Token]
		if !known {
			g = grantLine{owner: e.Owner, from: e.Ago.Duration() + orZero(e.HeldFor).Duration()}
		}
		if _, ends := endMarks[e.Event]; ends {
			g.end, g.how = e.Ago.Duration(), e.Event
		} else if e.Event != "granted" {
			continue
		}
		g.since = g.from + orZero(e.Waited).Duration()
		grants[e.Token] = g
	}
	for _, token := range slices.Sorted(maps.Keys(grants)) {
		lines = append(lines, grants[token])
	}
	return lines
}

// showTimeLine draws the grants of a history below each other, as the web page does.
func showTimeLine(p *printer, events []api.Past) {
	lines := grantLines(events)
	if len(lines) == 0 {
		return
	}
	var oldest time.Duration
	for _, l := range lines {
		oldest = max(oldest, l.since)
	}
	column := max(oldest/timeLineWidth, time.Millisecond)
	at := func(ago time.Duration) int { return min(int((oldest-ago)/column), timeLineWidth) }
	var rows [][]string
	for _, l := range lines {
		since, from, end := at(l.since), at(l.from), at(l.end)
		rows = append(rows, []string{l.owner, strings.Repeat(" ", since) + strings.Repeat(".", max(0, from-since)) +
			strings.Repeat("=", max(0, end-from)) + endMarks[l.how]})
	}
	p.line("\nthe last %s; one character is %s", formatDuration(oldest), formatDuration(column))
	p.table(rows)
	p.line(timeLineLegend)
}
