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

// fakePipe is a pipeline of a [fakeSidecar]. Each hold is a [fakeStream] for the test.
type fakePipe struct {
	s *fakeSidecar
	w http.ResponseWriter

	mu    sync.Mutex
	holds map[uint64]func()    // by call; ends a hold
	valid map[uint64]time.Time // until when a hold is valid, if that has changed since the last question
}

// pipeline serves POST /v1/pipeline.
func (s *fakeSidecar) pipeline(w http.ResponseWriter, r *http.Request) {
	p := &fakePipe{s: s, w: w, holds: map[uint64]func(){}, valid: map[uint64]time.Time{}}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", "application/x-ndjson")
	_ = control.Flush()
	var all sync.WaitGroup
	defer all.Wait() // they write to the connection
	for lines := json.NewDecoder(r.Body); ; {
		var c api.PipelineCall
		if lines.Decode(&c) != nil {
			break
		}
		switch c.Do {
		case "alive":
			p.write(p.validity(c.ID))
		case "cancel":
			p.end(c.Call)
			p.write(&api.PipelineCancelled{ID: c.ID, Status: http.StatusOK, Found: true})
		case "release":
			all.Go(func() { p.release(r, &c) })
		default:
			h, gone := newFakeStream(&c), make(chan struct{})
			h.gone = gone
			p.mu.Lock()
			p.holds[c.ID] = sync.OnceFunc(func() { close(gone) })
			p.mu.Unlock()
			s.streams <- h
			all.Go(func() { p.follow(c.ID, h) })
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, end := range p.holds {
		end()
	}
}

// newFakeStream returns the hold stream that has the same meaning as a call.
func newFakeStream(c *api.PipelineCall) *fakeStream {
	req := pipelinecall.ToRequest(c)
	return &fakeStream{path: req.Path, lease: c.Lease, form: req.Form, arrived: time.Now(), lines: make(chan string)}
}

// follow writes the lines of a hold stream as those of a pipeline.
func (p *fakePipe) follow(id uint64, h *fakeStream) {
	for {
		select {
		case <-h.gone:
			return
		case line, more := <-h.lines:
			if !more {
				return
			}
			if refusal, ok := strings.CutPrefix(line, "423 "); ok {
				line = refusal
			}
			p.say(id, line)
		}
	}
}

func (p *fakePipe) say(id uint64, line string) {
	said := map[string]any{}
	if json.Unmarshal([]byte(line), &said) != nil {
		return
	}
	if valid, ok := said["valid_for_ms"].(float64); ok {
		p.mu.Lock()
		p.valid[id] = time.Now().Add(time.Duration(valid) * time.Millisecond)
		p.mu.Unlock()
	}
	switch said["event"] {
	case "held", "leading":
		delete(said, "event")
		said["status"] = http.StatusCreated
	case "standby":
		said["event"] = "queued"
	case "alive":
		return
	}
	said["id"] = id
	p.write(said)
}

// validity is the answer to a question for it.
func (p *fakePipe) validity(id uint64) *api.PipelineAlive {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := &api.PipelineAlive{ID: id, Status: http.StatusOK, Holds: []api.PipelineValid{}}
	for call, until := range p.valid {
		a.Holds = append(a.Holds, api.PipelineValid{Calls: []uint64{call}, ValidFor: api.MillisecondsOf(time.Until(until))})
	}
	clear(p.valid)
	return a
}

// release hands a release to the test, and answers it when that allows it.
func (p *fakePipe) release(r *http.Request, c *api.PipelineCall) {
	req := pipelinecall.ToRequest(c)
	d := fakeDelete{path: req.Path, lease: c.Lease, form: req.Query, answered: make(chan struct{})}
	p.s.deletes <- d
	select {
	case <-d.answered:
		p.write(&api.PipelineReleased{ID: c.ID, Status: http.StatusOK, Released: api.Released{Name: "x", State: "released"}})
	case <-r.Context().Done():
	}
}

func (p *fakePipe) end(call uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if end := p.holds[call]; end != nil {
		end()
	}
}

func (p *fakePipe) write(line any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = json.NewEncoder(p.w).Encode(line)
	_ = http.NewResponseController(p.w).Flush()
}
