//go:build e2e

package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// watcher subscribes to a cluster's events through one sidecar after another and records every frame.
type watcher struct {
	name      string
	cluster   *testcluster.Cluster
	rng       *mathrand.Rand
	nodeIndex int  // the node that it currently uses
	sticky    bool // switch nodes only when the stream breaks
	sse       bool
	params    []string

	mu       sync.Mutex
	after    string // the id of the last frame, to resume after
	segments []eventSegment
	done     chan struct{}
	waiters  map[string]chan struct{} // by name; closed once an event or state for that name is seen
}

// eventSegment is a complete state followed by a gapless sequence of events.
type eventSegment struct {
	state  []testcluster.Frame // the frames that make up the state
	events []testcluster.Frame
}

func newWatcher(t *testing.T, g *testcluster.Cluster, name string, at int, params ...string) *watcher {
	return &watcher{name: name, cluster: g, nodeIndex: at, params: params,
		rng:     mathrand.New(mathrand.NewPCG(testenv.Rand(t).Uint64(), uint64(at))),
		done:    make(chan struct{}),
		waiters: map[string]chan struct{}{}}
}

// run follows the events until ctx is done.
func (w *watcher) run(ctx context.Context) {
	defer close(w.done)
	for ctx.Err() == nil {
		n := w.cluster.Nodes[w.nodeIndex%len(w.cluster.Nodes)]
		if w.followStream(ctx, n) || !w.sticky {
			w.nodeIndex++
		}
		sleep(ctx, time.Duration(w.rng.IntN(30))*time.Millisecond)
	}
}

// open opens a stream to n that resumes after the last frame received.
func (w *watcher) open(n *testcluster.Node) *testcluster.Stream {
	headers, params := http.Header{}, w.params
	if w.sse {
		headers.Set("Accept", "text/event-stream")
	}
	if after := w.position(); after != "" && w.rng.IntN(2) == 0 {
		headers.Set("Last-Event-ID", after)
	} else if after != "" {
		params = append([]string{"after", after}, params...)
	}
	return n.WithStreamTimeout(2*time.Second).OpenStream("GET", "/v1/events", headers, params...)
}

func (w *watcher) position() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.after
}

// followStream reads from one node until it is time to switch. It reports whether the stream failed to open or broke.
func (w *watcher) followStream(ctx context.Context, n *testcluster.Node) (failed bool) {
	s := w.open(n)
	defer s.Close()
	if s.Status != http.StatusOK {
		return true
	}
	until := time.Now().Add(time.Hour)
	if !w.sticky {
		until = time.Now().Add(time.Duration(200+w.rng.IntN(1500)) * time.Millisecond)
	}
	for ctx.Err() == nil && time.Now().Before(until) {
		f, err := s.Next(50 * time.Millisecond)
		switch {
		case errors.Is(err, testcluster.ErrFrameTimeout):
			continue
		case err != nil:
			return true
		}
		w.recordFrame(f)
	}
	return false
}

// recordFrame records one frame.
func (w *watcher) recordFrame(f testcluster.Frame) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch f.Event {
	case "state":
		if n := len(w.segments); n == 0 || len(w.segments[n-1].events) > 0 || !lastFrame(w.segments[n-1].state).More {
			w.segments = append(w.segments, eventSegment{})
		}
		now := &w.segments[len(w.segments)-1]
		now.state = append(now.state, f)
		for _, l := range f.Locks {
			w.notifySeen(l.Name)
		}
	case "keepalive":
	default:
		if len(w.segments) == 0 {
			w.segments = append(w.segments, eventSegment{}) // checkSegment reports this as an error
		}
		now := &w.segments[len(w.segments)-1]
		now.events = append(now.events, f)
		w.notifySeen(f.Name)
	}
	if f.ID != "" {
		w.after = f.ID
	}
}

// notifySeen is called with the name in an event or of a lock in a state. In the latter case, the awaited event
// preceded the state.
func (w *watcher) notifySeen(name string) {
	if c := w.waiters[name]; c != nil {
		close(c)
		delete(w.waiters, name)
	}
}

func lastFrame(frames []testcluster.Frame) testcluster.Frame { return frames[len(frames)-1] }

// whenSeen returns a channel that is closed once the watcher has seen an event for name, or a state that includes it.
func (w *watcher) whenSeen(name string) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := make(chan struct{})
	w.waiters[name] = c
	return c
}

// eventChecker cross-checks the frames that the watchers received.
type eventChecker struct {
	t      testing.TB
	byID   map[string]testcluster.Frame
	sorted []testcluster.Frame // all events that any of them saw
}

// compareWatchers checks that all watchers received the same events in order, with no duplicates and no gaps after a
// state.
func compareWatchers(t testing.TB, watchers []*watcher) *eventChecker {
	t.Helper()
	c := &eventChecker{t: t, byID: map[string]testcluster.Frame{}}
	for _, w := range watchers {
		for _, s := range w.segments {
			for _, e := range s.events {
				if other, ok := c.byID[e.ID]; ok && other.Raw != e.Raw {
					t.Errorf("%s received %s, another watcher %s", w.name, e.Raw, other.Raw)
				}
				c.byID[e.ID] = e
			}
		}
	}
	for _, e := range c.byID {
		c.sorted = append(c.sorted, e)
	}
	slices.SortFunc(c.sorted, func(a, b testcluster.Frame) int { return compareIDs(a.ID, b.ID) })
	for _, w := range watchers {
		before := ""
		for _, s := range w.segments {
			before = c.checkSegment(w, s, before)
		}
	}
	return c
}

// checkSegment checks a segment that must start after the position before, and returns its last position.
func (c *eventChecker) checkSegment(w *watcher, s eventSegment, before string) (end string) {
	if len(s.state) == 0 {
		c.t.Errorf("%s received events before any state", w.name)
		return before
	}
	begin := lastFrame(s.state)
	if begin.More || begin.ID == "" {
		c.t.Errorf("%s: incomplete state, with %d parts and %d events after it", w.name, len(s.state), len(s.events))
		return before
	}
	if before != "" && compareIDs(begin.ID, before) <= 0 {
		c.t.Errorf("%s: a state as of %s after the event %s", w.name, begin.ID, before)
	}
	c.checkHolders(w, s)
	at, _ := slices.BinarySearchFunc(c.sorted, begin.ID,
		func(e testcluster.Frame, id string) int { return cmp.Or(compareIDs(e.ID, id), 1) })
	end = begin.ID
	for i, e := range s.events {
		if compareIDs(e.ID, end) <= 0 {
			c.t.Errorf("%s: event %s after %s: twice, or out of order", w.name, e.ID, end)
			return e.ID
		}
		if at+i >= len(c.sorted) || c.sorted[at+i].ID != e.ID {
			c.t.Errorf("%s: event %s after %s, and missed what another saw: %s", w.name, e.ID, end,
				c.sorted[min(at+i, len(c.sorted)-1)].Raw)
			return e.ID
		}
		end = e.ID
	}
	return end
}

// checkHolders compares the holders in a state with those implied by the preceding events.
func (c *eventChecker) checkHolders(w *watcher, s eventSegment) {
	want, have := map[string]uint64{}, map[string]uint64{}
	for _, e := range c.sorted {
		if compareIDs(e.ID, lastFrame(s.state).ID) > 0 {
			break
		}
		switch e.Event {
		case "granted":
			want[e.Name] = e.Token
		case "released", "expired", "disconnected":
			delete(want, e.Name)
		}
	}
	for _, part := range s.state {
		for _, l := range part.Locks {
			if len(l.Holders) > 0 {
				have[l.Name] = l.Holders[0].Token
			}
		}
	}
	if fmt.Sprint(want) != fmt.Sprint(have) {
		c.t.Errorf("%s: the state as of %s has holders %v, but the preceding events imply %v",
			w.name, lastFrame(s.state).ID, have,
			want)
	}
}

// compareIDs orders event ids, or an id and a position.
func compareIDs(a, b string) int {
	var x, y [2]uint64
	for _, p := range []struct {
		id string
		to *[2]uint64
	}{{a, &x}, {b, &y}} {
		if _, err := fmt.Sscanf(strings.Replace(p.id, ".", " ", 1), "%d %d", &p.to[0], &p.to[1]); err != nil {
			panic(fmt.Sprintf("no event id: %q", p.id))
		}
	}
	return slices.Compare(x[:], y[:])
}
