package client

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/pipelinecall"
)

// fakePipeline is a pipeline served by a [fakeSidecar]. It handles keepalive and cancel itself, and hands every other
// request to the test as the equivalent unary request.
type fakePipeline struct {
	s  *fakeSidecar
	w  http.ResponseWriter
	r  *http.Request
	mu sync.Mutex

	requests map[uint64]*fakeRequest
	listed   map[uint64]dualClockInstant // deadlines of the holds renewed since the last keepalive
	mute     bool
	closed   bool
}

// handlePipeline serves POST /v1/pipeline.
func (s *fakeSidecar) handlePipeline(w http.ResponseWriter, r *http.Request) {
	if s.rejectPipelines.Load() {
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	p := &fakePipeline{s: s, w: w, r: r, requests: map[uint64]*fakeRequest{}, listed: map[uint64]dualClockInstant{}}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", "application/x-ndjson")
	_ = control.Flush()
	s.mu.Lock()
	s.pipelines = append(s.pipelines, p)
	s.mu.Unlock()
	lines := json.NewDecoder(r.Body)
	for {
		var l api.PipelineRequest
		if lines.Decode(&l) != nil {
			break
		}
		p.handleRequest(&l)
	}
	p.mu.Lock()
	broken := p.closed
	p.closed = true
	p.mu.Unlock()
	if broken {
		panic(http.ErrAbortHandler)
	}
}

func (p *fakePipeline) handleRequest(l *api.PipelineRequest) {
	switch l.Op {
	case "keepalive":
		p.mu.Lock()
		a := &api.PipelineKeepAlive{ID: l.ID, Status: http.StatusOK, Holds: []api.LeaseValidity{}}
		now := p.s.now()
		for _, id := range slices.Sorted(maps.Keys(p.listed)) {
			if valid := p.listed[id].boot - now.boot; p.requests[id] != nil && valid > 0 {
				a.Holds = append(a.Holds, api.LeaseValidity{RequestIDs: []uint64{id}, ValidFor: api.MillisecondsOf(valid)})
			}
		}
		mute := p.mute || p.s.dropKeepAlives.Load()
		if !mute {
			clear(p.listed)
		}
		p.mu.Unlock()
		if !mute {
			text, _ := json.Marshal(a)
			p.write(string(text))
		}
		return
	case "cancel", "abandon":
		if l.Op == "abandon" {
			p.s.abandoned.Add(1)
			if p.s.dropAbandons.Load() {
				return
			}
		}
		p.mu.Lock()
		delete(p.requests, l.RequestID)
		p.mu.Unlock()
		p.write(fmt.Sprintf(`{"id":%d,"status":200,"found":true}`, l.ID))
		return
	}
	if p.s.testDone.Load() {
		p.write(fmt.Sprintf(`{"id":%d,"status":410,"code":"lease_ended","title":"a title"}`, l.ID))
		return
	}
	req := pipelinecall.ToHTTPRequest(l)
	c := &fakeRequest{s: p.s, arrived: p.s.now(), r: p.r, w: p.w, form: req.Form, query: req.Query, lease: l.Lease,
		route: req.Method + " " + req.Path, op: l.Op, pipeline: p, id: l.ID, ops: make(chan func())}
	p.mu.Lock()
	p.requests[l.ID] = c
	p.mu.Unlock()
	p.s.requests <- c
}

func (p *fakePipeline) write(line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeLocked(line)
}

// writeLocked is like write, but the caller must hold p.mu.
func (p *fakePipeline) writeLocked(line string) {
	if p.closed {
		return
	}
	_, _ = fmt.Fprintln(p.w, line)
	_ = http.NewResponseController(p.w).Flush()
}

// respond completes a request.
func (p *fakePipeline) respond(c *fakeRequest, status int, body string, header ...string) {
	more := map[string]any{}
	_ = json.Unmarshal([]byte(body), &more)
	more["id"], more["status"] = c.id, status
	for i := 0; i+1 < len(header); i += 2 {
		if header[i] == "Retry-After" {
			more["retry_after"] = json.Number(header[i+1])
		}
	}
	p.mu.Lock()
	delete(p.requests, c.id)
	if strings.HasPrefix(c.route, "DELETE") && status < 300 {
		for id, other := range p.requests {
			if other.lease == c.lease {
				delete(p.requests, id)
			}
		}
	}
	p.mu.Unlock()
	text, _ := json.Marshal(more)
	p.write(string(text))
	synctest.Wait()
}

// sendLines translates hold stream lines into pipeline messages and sends them.
func (p *fakePipeline) sendLines(c *fakeRequest, text string) {
	for line := range strings.Lines(text) {
		var e struct {
			api.HoldEvent
			ValidFor api.Milliseconds `json:"valid_for_ms"`
		}
		if json.Unmarshal([]byte(line), &e) != nil {
			p.write(line)
			continue
		}
		now := p.s.now()
		until := dualClockInstant{now.mono.Add(e.ValidFor.Duration()), now.boot + e.ValidFor.Duration()}
		switch e.Event {
		case "held", "leading": // as in a real sidecar, the next keepalive response lists the hold
			p.mu.Lock()
			p.listed[c.id] = until
			p.writeLocked(fmt.Sprintf(`{"id":%d,"status":201,"lease":%q,"token":%d,"ttl_ms":%d,"valid_for_ms":%d}`, c.id, e.Lease,
				e.Token, e.TTL, e.ValidFor))
			p.mu.Unlock()
			continue
		case "queued", "standby":
			p.write(fmt.Sprintf(`{"id":%d,"event":"queued","position":%d}`, c.id, e.Position))
			continue
		case "lost":
			p.mu.Lock()
			delete(p.requests, c.id)
			p.mu.Unlock()
			p.write(fmt.Sprintf(`{"id":%d,"event":"lost","reason":%q,"message":%q}`, c.id, e.Reason, e.Message))
			continue
		case "jeopardy":
			p.write(fmt.Sprintf(`{"id":%d,"event":"jeopardy","reason":%q}`, c.id, e.Reason))
		}
		p.mu.Lock()
		p.listed[c.id] = until
		p.mu.Unlock()
	}
	synctest.Wait()
}

// abort breaks the connection.
func (p *fakePipeline) abort() {
	p.mu.Lock()
	over := p.closed
	p.closed = true
	p.mu.Unlock()
	if !over {
		_ = http.NewResponseController(p.w).SetReadDeadline(time.Now())
	}
	synctest.Wait()
}

// isActive reports whether c has been neither canceled nor completed.
func (p *fakePipeline) isActive(c *fakeRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.closed && p.r.Context().Err() == nil && p.requests[c.id] == c
}

// mute stops the request's pipeline from responding to keepalives, as if the sidecar had stalled.
func (c *fakeRequest) mute(on bool) {
	c.pipeline.mu.Lock()
	defer c.pipeline.mu.Unlock()
	c.pipeline.mute = on
}
