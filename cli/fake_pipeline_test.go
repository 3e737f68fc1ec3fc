package cli

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/pipelinecall"
)

// fakePipeline is one pipeline connection to a [fakeSidecar]. It presents each hold to the test as a [fakeStream].
type fakePipeline struct {
	s        *fakeSidecar
	w        http.ResponseWriter
	openedAt time.Time

	mu         sync.Mutex
	validUntil map[uint64]time.Time // deadlines of the holds, by request ID
	finished   bool                 // the handler has returned, so w must not be used
}

// pipeline serves POST /v1/pipeline.
func (s *fakeSidecar) pipeline(w http.ResponseWriter, r *http.Request) {
	p := &fakePipeline{s: s, w: w, openedAt: time.Now(), validUntil: map[uint64]time.Time{}}
	if r.Header.Get(api.SocketHeader) != "" {
		s.sawSocketHeader.Store(true)
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", "application/x-ndjson")
	_ = control.Flush()
	holds := map[uint64]*fakeStream{} // by request ID
	for lines := json.NewDecoder(r.Body); ; {
		var c api.PipelineRequest
		if lines.Decode(&c) != nil {
			break
		}
		switch c.Op {
		case "keepalive":
			p.write(p.validity(c.ID))
		case "abandon":
			s.abandons.Add(1)
			fallthrough
		case "cancel":
			if h := holds[c.RequestID]; h != nil {
				h.detach(p, c.RequestID)
				p.endWait(c.RequestID)
			}
			p.write(&api.PipelineCancelResponse{ID: c.ID, Status: http.StatusOK, Found: true})
		case "release":
			p.release(r.Context(), &c)
		default:
			holds[c.ID] = p.hold(&c)
		}
	}
	for id, h := range holds {
		h.detach(p, id)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finished = true
}

// hold passes a request for a hold to the test, unless it repeats or resumes an earlier one.
func (p *fakePipeline) hold(c *api.PipelineRequest) *fakeStream {
	p.s.mu.Lock()
	h, repeated := p.s.holds[c.Lease]
	if !repeated {
		req := pipelinecall.ToHTTPRequest(c)
		// A client sends holds only on a pipeline that has responded.
		h = &fakeStream{path: req.Path, lease: c.Lease, form: req.Form, sentAfter: p.openedAt}
		h.closed = make(chan struct{})
		h.close = sync.OnceFunc(func() { close(h.closed) })
		p.s.holds[c.Lease] = h
	}
	p.s.mu.Unlock()
	h.attach(p, c.ID)
	if !repeated {
		p.s.streams <- h
	}
	return h
}

// endWait responds to a canceled request that has not been granted, as a real sidecar does.
func (p *fakePipeline) endWait(id uint64) {
	p.mu.Lock()
	_, granted := p.validUntil[id]
	p.mu.Unlock()
	if !granted {
		p.write(&api.PipelineProblem{ID: id, Status: http.StatusLocked, Problem: api.Problem{Code: api.CodeWaitTimeout}})
	}
}

// sendEvent sends a line of a hold stream in the pipeline's format.
func (p *fakePipeline) sendEvent(id uint64, line string) {
	fields := map[string]any{}
	if json.Unmarshal([]byte(line), &fields) != nil {
		return
	}
	if valid, ok := fields["valid_for_ms"].(float64); ok {
		p.mu.Lock()
		p.validUntil[id] = time.Now().Add(time.Duration(valid) * time.Millisecond)
		p.mu.Unlock()
	}
	switch fields["event"] {
	case "held", "leading":
		delete(fields, "event")
		fields["status"] = http.StatusCreated
	case "standby":
		fields["event"] = "queued"
	case "keepalive":
		return
	}
	fields["id"] = id
	p.write(fields)
}

// validity returns the response to a keepalive request.
func (p *fakePipeline) validity(id uint64) *api.PipelineKeepAlive {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := &api.PipelineKeepAlive{ID: id, Status: http.StatusOK, Holds: []api.LeaseValidity{}}
	for call, until := range p.validUntil {
		a.Holds = append(a.Holds, api.LeaseValidity{RequestIDs: []uint64{call}, ValidFor: api.MillisecondsOf(time.Until(until))})
	}
	return a
}

// release passes a release request to the test, and responds in the background once the test allows it.
func (p *fakePipeline) release(ctx context.Context, c *api.PipelineRequest) {
	req := pipelinecall.ToHTTPRequest(c)
	proceed := p.s.receiveRelease(req.Path, c.Lease, req.Query)
	go func() {
		select {
		case <-proceed:
			released := api.ReleaseResponse{Name: "x", State: "released"}
			p.write(&api.PipelineReleaseResponse{ID: c.ID, Status: http.StatusOK, ReleaseResponse: released})
		case <-ctx.Done():
		}
	}()
}

func (p *fakePipeline) write(line any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.finished {
		return
	}
	_ = json.NewEncoder(p.w).Encode(line)
	_ = http.NewResponseController(p.w).Flush()
}
