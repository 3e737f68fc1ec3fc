package consul

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// group is a sidecar of a group with one replica, in fake time.
type group struct {
	Sidecar // nil: no test needs the other methods
	t       *testing.T
	began   time.Time
	between func()            // if not nil, runs once before the next command
	names   map[string]string // of sessions, by their IDs

	mu    sync.Mutex
	away  bool // nobody can be reached
	state *lease.State
	index uint64
	lists int // in memory
}

func newGroup(t *testing.T) *group {
	g := &group{t: t, began: time.Now(), names: map[string]string{}, state: lease.New()}
	settings := lease.DefaultSettings()
	g.apply(lease.Command{Op: lease.OpConfigure, MinToken: 1000, Settings: &settings})
	return g
}

func (g *group) apply(c ...lease.Command) lease.Result {
	g.index++
	results, _ := g.state.Apply(g.index, 1, lease.Entry{Term: 1, Now: lease.Time(g.Boot()), Commands: c})
	return append(results, lease.Result{})[0]
}

func (g *group) Boot() time.Duration                    { return time.Since(g.began) }
func (g *group) Status() raftnode.Status                { return raftnode.Status{Name: "n1"} }
func (g *group) Ending() <-chan struct{}                { return nil }
func (g *group) Wait() (context.Context, func(), error) { return context.Background(), func() {}, nil }
func (g *group) Reserve() (func(), error)               { g.lists++; return func() { g.lists-- }, nil }
func (g *group) Do(ctx context.Context, c lease.Command) (locks.Outcome, error) {
	if f := g.between; f != nil {
		g.between = nil
		f()
		if ctx.Err() != nil { // the command has waited until then
			return locks.Outcome{}, ctx.Err()
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	c.Session, c.Seq = g.apply(lease.Command{Op: lease.OpOpenSession, Node: "n1"}).Session, 1
	out := locks.Outcome{Result: g.apply(c)}
	if out.ValidFor = out.Remaining; out.Code != lease.OK {
		return out, &Error{Result: out.Result}
	}
	return out, ctx.Err()
}

func (g *group) Query(ctx context.Context, q lease.Query, _ locks.Consistency) (lease.Answer, locks.ReadInfo, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.away {
		g.mu.Unlock()
		<-ctx.Done()
		g.mu.Lock()
		return lease.Answer{}, locks.ReadInfo{}, ctx.Err()
	}
	return g.state.AnswerAt(q, lease.Time(g.Boot())), locks.ReadInfo{Asked: g.Boot()}, nil
}

func (g *group) QueryChange(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
	wait time.Duration) (lease.Answer, locks.ReadInfo, error) {
	for end := g.Boot() + wait; ; {
		answer, info, err := g.Query(ctx, q, c)
		if last, _ := answer.LastChange(); err != nil || last > after || g.Boot() >= end {
			return answer, info, err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return answer, info, ctx.Err()
		}
	}
}

// expire lets the leases expire that are due.
func (g *group) expire() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.apply()
}

// session makes a session, and gives it a name for the calls of ask.
func (g *group) session(name, body string) {
	g.t.Helper()
	c := g.call("PUT", "", body)
	answer, err := CreateSession(c)
	if err != nil {
		g.t.Fatal(err)
	}
	g.names[answer.Body.(map[string]string)["ID"]] = name
}

func (g *group) call(method, target, body string) *Call {
	target += "&" // behind each value, so that no name is found in an ID
	for id, name := range g.names {
		target = strings.ReplaceAll(target, "="+name+"&", "="+id+"&")
	}
	u, err := url.Parse("/" + strings.TrimSuffix(target, "&"))
	if err != nil {
		g.t.Fatal(err)
	}
	return &Call{Sidecar: g, Request: httptest.NewRequest(method, "/?"+u.RawQuery, nil), Body: []byte(body), Key: u.Path[1:],
		APIKey: keys.Unrestricted}
}

// ask makes a call about a key and returns the answer as a line: KEY=VALUE@SESSION for each entry.
func (g *group) ask(method, target, body string) string {
	answer, err := Key(g.call(method, target, body))
	if err != nil {
		return err.Error()
	}
	entries, ok := answer.Body.([]KeyEntry)
	if !ok {
		return fmt.Sprintf("%v", answer.Body)
	}
	var line []string
	for _, e := range entries {
		line = append(line, fmt.Sprintf("%s=%s@%s", e.Key, e.Value, g.names[e.Session]))
	}
	return strings.Join(line, " ")
}

// indexOf returns the ModifyIndex of a key.
func (g *group) indexOf(key string) uint64 {
	g.t.Helper()
	answer, err := Key(g.call("GET", key, ""))
	if err != nil || answer.Body == nil {
		g.t.Fatalf("%s: %+v, %v", key, answer, err)
	}
	return answer.Body.([]KeyEntry)[0].ModifyIndex
}
