package raftnode

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
)

// eventLine is a line of an event stream, as far as a test needs it.
type eventLine struct {
	Event, ID, Name, Owner string
	More                   bool
}

// streamReader reads the event stream of a sidecar over HTTP, and resumes it after the last ID
// whenever it ends.
type streamReader struct {
	w    *world
	from *host

	mu     sync.Mutex
	states int
	after  string // the ID of the state
	last   string
	lines  []eventLine
}

// run reads until ctx ends.
func (r *streamReader) run(ctx context.Context) {
	for ctx.Err() == nil {
		r.read(ctx)
		time.Sleep(100 * time.Millisecond)
	}
}

// read reads one stream until it ends.
func (r *streamReader) read(ctx context.Context) {
	conn, err := r.w.net.Host("reader").Dial(ctx, r.from.name+APIPort)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	q, err := http.NewRequest(http.MethodGet, "http://localhost/v1/events", nil)
	if err != nil {
		r.w.t.Error(err)
		return
	}
	if r.last != "" {
		q.Header.Set("Last-Event-Id", r.last)
	}
	if q.Write(conn) != nil {
		return
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), q)
	if err != nil || resp.StatusCode != http.StatusOK {
		return
	}
	in := json.NewDecoder(resp.Body)
	for {
		var line eventLine
		if in.Decode(&line) != nil {
			return
		}
		r.take(line)
	}
}

func (r *streamReader) take(line eventLine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if line.ID != "" {
		r.last = line.ID
	}
	switch {
	case line.Event == "state" && !line.More:
		r.states++
		r.after, r.lines = line.ID, nil
	case line.Event != "state" && line.Event != "alive":
		r.lines = append(r.lines, line)
	}
}

// granted reports whether the grant of a lock to owner was read.
func (r *streamReader) granted(owner string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.lines, func(l eventLine) bool { return l.Event == "granted" && l.Owner == owner })
}

// eventsAfter returns the events of the log after a position, as "ID kind name".
func (w *world) eventsAfter(after string) (all []string) {
	from, _ := events.ParseID(after)
	ordinal, index := uint32(0), uint64(0)
	for _, e := range w.ledger.replay(nil).events {
		if e.index != index {
			ordinal, index = 0, e.index
		}
		ordinal++
		if id := (events.ID{Index: e.index, Ordinal: ordinal}); !id.Before(from) {
			all = append(all, fmt.Sprintf("%v %v %s", id, e.Kind, e.Name))
		}
	}
	return all
}

// TestAgentEvents_MembersFail_ResumeWithoutGap reads the event stream of an agent, which relays
// that of a member, while each member fails in turn (P12).
func TestAgentEvents_MembersFail_ResumeWithoutGap(t *testing.T) {
	for what, fault := range map[string]func(*world, *host){
		"stopped": func(_ *world, h *host) { h.stop() },
		"cut off": func(w *world, h *host) { w.isolate(h) },
		"cut off from members": func(w *world, h *host) {
			w.net.Partition(h.name, slices.DeleteFunc(w.members(w.with(Agent)),
				func(name string) bool { return name == h.name })...)
		},
	} {
		t.Run(what, func(t *testing.T) {
			inFakeTime(t, 5, func(w *world) {
				w.settled(20*time.Second, 3, 0, 2)
				agent := w.with(Agent)
				r := &streamReader{w: w, from: agent}
				ctx, stop := context.WithCancel(context.Background())
				done := make(chan struct{})
				defer stop()
				go func() { defer close(done); r.run(ctx) }()
				w.eventually(5*time.Second, "the stream begins", func() bool {
					r.mu.Lock()
					defer r.mu.Unlock()
					return r.states > 0
				})
				acts := 0
				act := func(limit time.Duration) {
					acts++
					owner := fmt.Sprintf("owner%d", acts)
					w.eventually(20*time.Second, "a lock is granted", func() bool {
						out, err := agent.up().Do(within(time.Second), lockCommand(owner, owner, time.Hour, 1))
						return err == nil && out.Standing == lease.Holding
					})
					w.eventually(limit, "the stream tells of "+owner, func() bool { return r.granted(owner) })
				}
				act(time.Second)
				for _, name := range w.members(agent) {
					h := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == name })]
					fault(w, h)
					act(25 * time.Second) // a relay takes a silent member for dead after 20 s
					w.net.HealAll()
					if h.up() == nil {
						h.start()
					}
					w.settled(20*time.Second, 3, 0, 2)
				}
				act(time.Second)
				stop()
				<-done
				var got []string
				for _, l := range r.lines {
					got = append(got, l.ID+" "+l.Event+" "+l.Name)
				}
				want := w.eventsAfter(r.after)
				if r.states != 1 || len(got) < acts || len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
					t.Errorf("after %d states, %d events:\n%v\nthe log has %d:\n%v", r.states, len(got), got, len(want), want)
				}
			}, crew(0), func(w *world) { w.serves = true })
		})
	}
}
