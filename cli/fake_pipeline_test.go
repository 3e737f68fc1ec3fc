package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/pipelinecall"
)

// fakePipeline is one pipeline connection to a [fakeSidecar]. It presents each hold to the test as a [fakeStream].
type fakePipeline struct {
	s *fakeSidecar
	w http.ResponseWriter

	mu         sync.Mutex
	holds      map[uint64]func()    // cancel functions, by request ID
	validUntil map[uint64]time.Time // deadlines of the holds renewed since the last keepalive
}

// pipeline serves POST /v1/pipeline.
func (s *fakeSidecar) pipeline(w http.ResponseWriter, r *http.Request) {
	p := &fakePipeline{s: s, w: w, holds: map[uint64]func(){}, validUntil: map[uint64]time.Time{}}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", "application/x-ndjson")
	_ = control.Flush()
	var wg sync.WaitGroup
	defer wg.Wait() // these goroutines write to the connection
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
			p.cancelHold(c.RequestID)
			p.write(&api.PipelineCancelResponse{ID: c.ID, Status: http.StatusOK, Found: true})
		case "release":
			wg.Go(func() { p.release(r, &c) })
		default:
			h, gone := newFakeStream(&c), make(chan struct{})
			h.closed = gone
			p.mu.Lock()
			p.holds[c.ID] = sync.OnceFunc(func() { close(gone) })
			p.mu.Unlock()
			s.streams <- h
			wg.Go(func() { p.forward(c.ID, h) })
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, end := range p.holds {
		end()
	}
}

// newFakeStream returns the hold stream that is equivalent to a pipeline request.
func newFakeStream(c *api.PipelineRequest) *fakeStream {
	req := pipelinecall.ToHTTPRequest(c)
	return &fakeStream{path: req.Path, lease: c.Lease, form: req.Form, arrived: time.Now(), lines: make(chan string)}
}

// forward relays the lines of a hold stream in the pipeline's format.
func (p *fakePipeline) forward(id uint64, h *fakeStream) {
	for {
		select {
		case <-h.closed:
			return
		case line, more := <-h.lines:
			if !more {
				return
			}
			if refusal, ok := strings.CutPrefix(line, "423 "); ok {
				line = refusal
			}
			p.sendEvent(id, line)
		}
	}
}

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
	clear(p.validUntil)
	return a
}

// release passes a release request to the test, and responds once the test allows it.
func (p *fakePipeline) release(r *http.Request, c *api.PipelineRequest) {
	req := pipelinecall.ToHTTPRequest(c)
	d := fakeRelease{path: req.Path, lease: c.Lease, form: req.Query, proceed: make(chan struct{})}
	p.s.deletes <- d
	select {
	case <-d.proceed:
		p.write(&api.PipelineReleaseResponse{ID: c.ID, Status: http.StatusOK, ReleaseResponse: api.ReleaseResponse{Name: "x", State: "released"}})
	case <-r.Context().Done():
	}
}

func (p *fakePipeline) cancelHold(call uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if end := p.holds[call]; end != nil {
		end()
	}
}

func (p *fakePipeline) write(line any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = json.NewEncoder(p.w).Encode(line)
	_ = http.NewResponseController(p.w).Flush()
}
