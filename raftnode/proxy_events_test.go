package raftnode

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
)

// eventLine holds the fields of an event stream line that the tests need.
type eventLine struct {
	Event, ID, Name, Owner string
	More                   bool
}

// eventStreamReader reads a node's event stream over HTTP. Whenever the stream closes, it resumes after the last ID.
type eventStreamReader struct {
	cluster *testCluster
	from    *testHost

	mu      sync.Mutex
	states  int
	stateID string // the ID of the last snapshot
	lastID  string
	lines   []eventLine
}

// run reads events until ctx is done.
func (r *eventStreamReader) run(ctx context.Context) {
	for ctx.Err() == nil {
		r.read(ctx)
		time.Sleep(100 * time.Millisecond)
	}
}

// read reads one stream until it closes.
func (r *eventStreamReader) read(ctx context.Context) {
	conn, err := r.cluster.net.Host("reader").Dial(ctx, r.from.name+APIPort)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	req, err := http.NewRequest(http.MethodGet, "http://localhost/v1/events", nil)
	if err != nil {
		r.cluster.t.Error(err)
		return
	}
	if r.lastID != "" {
		req.Header.Set("Last-Event-Id", r.lastID)
	}
	if req.Write(conn) != nil {
		return
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil || resp.StatusCode != http.StatusOK {
		return
	}
	in := json.NewDecoder(resp.Body)
	for {
		var line eventLine
		if in.Decode(&line) != nil {
			return
		}
		r.recordLine(line)
	}
}

func (r *eventStreamReader) recordLine(line eventLine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if line.ID != "" {
		r.lastID = line.ID
	}
	switch {
	case line.Event == "state" && !line.More:
		r.states++
		r.stateID, r.lines = line.ID, nil
	case line.Event != "state" && line.Event != "keepalive":
		r.lines = append(r.lines, line)
	}
}

// sawGrant reports whether the reader has seen a lock granted to owner.
func (r *eventStreamReader) sawGrant(owner string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.lines, func(l eventLine) bool { return l.Event == "granted" && l.Owner == owner })
}

// eventsAfter returns the events of the log after a position, as "ID kind name".
func (tc *testCluster) eventsAfter(after string) (all []string) {
	from, _ := events.ParseID(after)
	ordinal, index := uint32(0), uint64(0)
	for _, e := range tc.appliedLog.replay(nil).events {
		if e.index != index {
			ordinal, index = 0, e.index
		}
		ordinal++
		if id := (events.ID{Index: e.index, Ordinal: ordinal}); !id.Before(from) {
			all = append(all, fmt.Sprintf("%v %v %s", id, e.Type, e.Name))
		}
	}
	return all
}

// A proxy passes on the event stream of a member. This test reads that stream while each member fails in turn (P12).
func TestProxyEvents_MembersFail_ResumesWithoutGap(t *testing.T) {
	for what, fault := range map[string]func(*testCluster, *testHost){
		"stopped": func(_ *testCluster, h *testHost) { h.stop() },
		"cut off": func(tc *testCluster, h *testHost) { tc.isolate(h) },
		"cut off from members": func(tc *testCluster, h *testHost) {
			tc.net.Partition(h.name, slices.DeleteFunc(tc.memberNames(tc.hostWithRole(Proxy)),
				func(name string) bool { return name == h.name })...)
		},
	} {
		t.Run(what, func(t *testing.T) {
			runCluster(t, 5, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, 0, 2)
				proxy := tc.hostWithRole(Proxy)
				r := &eventStreamReader{cluster: tc, from: proxy}
				ctx, stop := context.WithCancel(context.Background())
				done := make(chan struct{})
				defer stop()
				go func() { defer close(done); r.run(ctx) }()
				tc.eventually(5*time.Second, "the stream starts", func() bool {
					r.mu.Lock()
					defer r.mu.Unlock()
					return r.states > 0
				})
				acts := 0
				act := func(limit time.Duration) {
					acts++
					owner := fmt.Sprintf("owner%d", acts)
					tc.eventually(20*time.Second, "a lock is granted", func() bool {
						out, err := proxy.runningNode().Do(timeoutCtx(time.Second), lockCommand(owner, owner, time.Hour, 1))
						return err == nil && out.State == lease.ClaimHolding
					})
					tc.eventually(limit, "the stream reports the grant to "+owner, func() bool { return r.sawGrant(owner) })
				}
				act(time.Second)
				for _, name := range tc.memberNames(proxy) {
					h := tc.hosts[slices.IndexFunc(tc.hosts, func(h *testHost) bool { return h.name == name })]
					fault(tc, h)
					act(25 * time.Second) // a proxy gives up on an unreachable member after 20s
					tc.net.HealAll()
					if h.runningNode() == nil {
						h.start()
					}
					tc.awaitRoles(20*time.Second, 3, 0, 2)
				}
				act(time.Second)
				stop()
				<-done
				var got []string
				for _, l := range r.lines {
					got = append(got, l.ID+" "+l.Event+" "+l.Name)
				}
				want := tc.eventsAfter(r.stateID)
				if r.states != 1 || len(got) < acts || len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
					t.Errorf("after %d states, %d events:\n%v\nthe log has %d:\n%v", r.states, len(got), got, len(want), want)
				}
			}, withThreeVoters(0), func(tc *testCluster) { tc.servesAPI = true })
		})
	}
}

func TestProxyEvents_ProxyBecomesMember_AlwaysHasSource(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		other.stop() // leave only one proxy to promote
		tc.hostWithRole(Voter).stop()
		n := proxy.runningNode()
		tc.eventually(30*time.Second, "it serves events from its own replica", func() bool {
			_, err := n.Subscribe(timeoutCtx(time.Second), nil, events.Filter{})
			if err != nil && !errors.Is(err, ErrNoReplica) {
				tc.t.Fatalf("the subscription was rejected: %v", err)
			}
			// A request needs upstreams even if the replica catches up just after Subscribe has failed.
			if len(n.EventUpstreams()) == 0 {
				tc.t.Fatal("there is no member to stream events from")
			}
			return err == nil
		})
	})
}
