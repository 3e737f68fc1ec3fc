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

// fakeCluster is a sidecar of a single-replica cluster that runs in fake time.
type fakeCluster struct {
	Backend           // nil, because no test needs the other methods
	t                 *testing.T
	start             time.Time
	beforeNextCommand func()            // if not nil, runs once before the next command
	names             map[string]string // session names by ID

	mu          sync.Mutex
	unreachable bool // simulates an unreachable cluster
	state       *lease.State
	index       uint64
}

func newFakeCluster(t *testing.T) *fakeCluster {
	g := &fakeCluster{t: t, start: time.Now(), names: map[string]string{}, state: lease.New()}
	settings := lease.DefaultSettings()
	g.apply(lease.Command{Op: lease.OpConfigure, MinToken: 1000, Settings: &settings})
	return g
}

func (g *fakeCluster) apply(c ...lease.Command) lease.Result {
	g.index++
	results, _ := g.state.Apply(g.index, 1, lease.Entry{Term: 1, Now: lease.ClusterTime(g.SinceBoot()), Commands: c})
	return append(results, lease.Result{})[0]
}

func (g *fakeCluster) SinceBoot() time.Duration     { return time.Since(g.start) }
func (g *fakeCluster) BriefStatus() raftnode.Status { return raftnode.Status{Name: "n1"} }
func (g *fakeCluster) ShutdownCh() <-chan struct{}  { return nil }
func (g *fakeCluster) AdmitBlockingQuery() (context.Context, func(), error) {
	return context.Background(), func() {}, nil
}
func (g *fakeCluster) ReleaseResults() {}
func (g *fakeCluster) ReadList(_ context.Context, read func(locks.QueryFunc) error) error {
	return read(g.Query)
}
func (g *fakeCluster) Do(ctx context.Context, c lease.Command) (locks.TimedResult, error) {
	if f := g.beforeNextCommand; f != nil {
		g.beforeNextCommand = nil
		f()
		if ctx.Err() != nil { // the command has waited until then
			return locks.TimedResult{}, ctx.Err()
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	c.Session, c.Seq = g.apply(lease.Command{Op: lease.OpOpenSession, NodeName: "n1"}).Session, 1
	out := locks.TimedResult{Result: g.apply(c)}
	if out.ValidFor = out.RemainingTTL; out.Code != lease.OK {
		return out, &Error{Result: out.Result}
	}
	return out, ctx.Err()
}

func (g *fakeCluster) Query(ctx context.Context, q lease.Query, _ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.unreachable {
		g.mu.Unlock()
		<-ctx.Done()
		g.mu.Lock()
		return lease.QueryResult{}, locks.ReadInfo{}, ctx.Err()
	}
	return g.state.QueryAt(q, lease.ClusterTime(g.SinceBoot())), locks.ReadInfo{SentAt: g.SinceBoot()}, nil
}

func (g *fakeCluster) BlockingQuery(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
	wait time.Duration) (lease.QueryResult, locks.ReadInfo, error) {
	for end := g.SinceBoot() + wait; ; {
		answer, info, err := g.Query(ctx, q, c)
		if last, _ := answer.LastChangeIndex(); err != nil || last > after || g.SinceBoot() >= end {
			return answer, info, err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return answer, info, ctx.Err()
		}
	}
}

// expire expires all leases that are due.
func (g *fakeCluster) expire() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.apply()
}

// createSession creates a session and gives it a name for use in doKV.
func (g *fakeCluster) createSession(name, body string) {
	g.t.Helper()
	c := g.newRequest("PUT", "", body)
	answer, err := CreateSession(c)
	if err != nil {
		g.t.Fatal(err)
	}
	g.names[answer.Body.(map[string]string)["ID"]] = name
}

func (g *fakeCluster) newRequest(method, target, body string) *RequestContext {
	target += "&" // terminate every value, so that no name matches inside an ID
	for id, name := range g.names {
		target = strings.ReplaceAll(target, "="+name+"&", "="+id+"&")
	}
	u, err := url.Parse("/" + strings.TrimSuffix(target, "&"))
	if err != nil {
		g.t.Fatal(err)
	}
	return &RequestContext{Backend: g, Request: httptest.NewRequest(method, "/?"+u.RawQuery, nil), Body: []byte(body), KVKey: u.Path[1:],
		APIKey: keys.Unrestricted}
}

// doKV performs a KV request and formats the response as one line, with KEY=VALUE@SESSION for each entry.
func (g *fakeCluster) doKV(method, target, body string) string {
	answer, err := HandleKV(g.newRequest(method, target, body))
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
func (g *fakeCluster) indexOf(key string) uint64 {
	g.t.Helper()
	answer, err := HandleKV(g.newRequest("GET", key, ""))
	if err != nil || answer.Body == nil {
		g.t.Fatalf("%s: %+v, %v", key, answer, err)
	}
	return answer.Body.([]KeyEntry)[0].ModifyIndex
}
