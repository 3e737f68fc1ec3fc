package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
)

// pipeline multiplexes the requests of a [connManager] over one full-duplex POST /v1/pipeline. Each request is one
// line of JSON in the request body, and is matched by ID to one or more lines in the response body. In unary mode, it
// sends a separate HTTP request for each instead; see pipeline_conn.go. All fields after ready are guarded by
// connManager.mu.
type pipeline struct {
	conns  *connManager
	unary  bool
	addrs  *[]string // the balancer's address order while this pipeline's sidecar is current
	ctx    context.Context
	cancel context.CancelCauseFunc
	out    []byte   // encoded requests not yet written; used only by Read
	ready  notifier // signaled when there are requests to send

	unsent    [numPriorities][]*pipelineRequest
	inFlight  int // sent requests that count toward maxInFlight
	requests  map[uint64]*pipelineRequest
	lastID    uint64 // most recently assigned request ID
	holdCount int    // number of requests that belong to holds
	openedAt  instant
	draining  bool // to be replaced as soon as another pipeline responds

	// Keepalive state.
	responded         bool // at least one keepalive got a response
	respondedAt       instant
	keepAliveSentAt   instant       // when the last keepalive was sent
	pendingKeepAlives int           // keepalives awaiting a response
	unresponsiveTime  time.Duration // time spent awaiting a response, excluding process pauses
	idleTime          time.Duration // time without any request
}

// pipelineRequest is a request on a pipeline. It completes with its first response unless it belongs to a hold.
type pipelineRequest struct {
	p          *pipeline
	id         uint64
	payload    api.PipelineRequest
	priority   sendPriority
	hold       *hold                  // nil if onResponse is set
	onResponse func(*pipelineMessage) // called with connManager.mu held; gets nil if the pipeline closes first
	request    *request               // the hold's HTTP request, in unary mode
	cancel     context.CancelFunc     // cancels that HTTP request
	createdAt  instant                // when the request was enqueued
	sentAt     instant                // no later than the actual send time
	written    bool
	inFlight   bool // counted in pipeline.inFlight
	responded  bool // a message for this request has arrived
	wasQueued  bool // the request waited in the lock's queue
	granted    bool // the request was granted and the hold knows the token
}

// sendPriority determines the order in which requests are sent, so that new acquires never delay locks that are
// already held.
type sendPriority int

const (
	priorityHigh   sendPriority = iota // alive, cancel and resume; exempt from maxInFlight
	priorityNormal                     // release and renew
	priorityLow
	numPriorities
)

// pipelineMessage is any line that a sidecar sends on a pipeline.
type pipelineMessage struct {
	api.PipelineProblem
	Event    string              `json:"event"`
	State    string              `json:"state"` // set only in unary responses
	Token    uint64              `json:"token"`
	TTL      api.Milliseconds    `json:"ttl_ms"`
	ValidFor api.Milliseconds    `json:"valid_for_ms"`
	Position int                 `json:"position"`
	Holds    []api.LeaseValidity `json:"holds"`
	Draining bool                `json:"draining"`

	sentAt instant // when the corresponding request was sent
	err    error   // set if a unary request failed
}

// toError returns the error for a message that reports a failed request.
func (msg *pipelineMessage) toError(op string) error {
	if msg.err != nil {
		return msg.err
	}
	e := errorFromProblem(op, msg.Problem)
	e.Status, e.RetryAfter = msg.Status, time.Duration(msg.RetryAfter)*time.Second
	return e
}

// Reasons for which a pipeline closes.
var (
	errPipelineUnsupported = errors.New("pipelining is not supported") // by the sidecar or an intermediary
	errPipelineUnused      = errors.New("pipeline is no longer in use")
)

// Read implements the HTTP request body. It blocks until there are requests to send.
func (p *pipeline) Read(b []byte) (int, error) {
	for len(p.out) == 0 {
		reqs, closed := p.nextBatch()
		if closed {
			return 0, io.EOF
		}
		var buf bytes.Buffer
		enc := json.NewEncoder(&buf)
		enc.SetEscapeHTML(false) // escaping could exceed the sidecar's line length limit
		for _, req := range reqs {
			_ = enc.Encode(&req.payload) // cannot fail for these field types
		}
		p.out = buf.Bytes()
	}
	n := copy(b, p.out)
	p.out = p.out[n:]
	return n, nil
}

// nextBatch blocks until there are requests to send. The second result is true if the pipeline has closed.
func (p *pipeline) nextBatch() ([]*pipelineRequest, bool) {
	for {
		p.conns.mu.Lock()
		reqs, closed := p.dequeueBatch(), p.ctx.Err() != nil
		p.conns.mu.Unlock()
		if closed || len(reqs) > 0 {
			return reqs, closed
		}
		select {
		case <-p.ready:
			runtime.Gosched() // let runnable goroutines add requests to the same write
		case <-p.ctx.Done():
		}
	}
}

// dequeueBatch removes and returns the requests that may be sent now. The caller must hold connManager.mu.
func (p *pipeline) dequeueBatch() (reqs []*pipelineRequest) {
	now := p.conns.c.now()
	for prio := range p.unsent {
		for len(p.unsent[prio]) > 0 && (sendPriority(prio) == priorityHigh || p.inFlight < maxInFlight) {
			req := p.unsent[prio][0]
			p.unsent[prio] = p.unsent[prio][1:]
			if p.requests[req.id] != req { // canceled before it was sent
				continue
			}
			reqs = append(reqs, req)
			req.written, req.sentAt = true, now
			if sendPriority(prio) != priorityHigh {
				req.inFlight = true
				p.inFlight++
			}
		}
	}
	return reqs
}

// enqueue assigns an ID to req and queues it for sending. The caller must hold connManager.mu, and the pipeline must
// be open.
func (p *pipeline) enqueue(req *pipelineRequest) *pipelineRequest {
	p.lastID++
	req.p, req.id, req.payload.ID, req.createdAt = p, p.lastID, p.lastID, p.conns.c.now()
	p.requests[req.id] = req
	if req.hold != nil {
		p.holdCount++
	}
	p.unsent[req.priority] = append(p.unsent[req.priority], req)
	p.ready.notify()
	return req
}

// sendKeepAlive asks the sidecar for the remaining validity of the holds. The caller must hold connManager.mu.
func (p *pipeline) sendKeepAlive() {
	p.pendingKeepAlives++
	p.keepAliveSentAt = p.conns.c.now()
	p.enqueue(&pipelineRequest{payload: api.PipelineRequest{Op: "keepalive"}, onResponse: func(msg *pipelineMessage) { p.conns.handleKeepAlive(p, msg) }})
}

// releaseSlot frees the in-flight slot of req, if it has one. The caller must hold connManager.mu.
func (p *pipeline) releaseSlot(req *pipelineRequest) {
	if req.inFlight {
		req.inFlight = false
		p.inFlight--
		p.ready.notify()
	}
}

// removeRequest stops tracking req. If req was the last hold on a pipeline that has been replaced, it closes the
// pipeline. The caller must hold connManager.mu.
func (p *pipeline) removeRequest(req *pipelineRequest) {
	if p.requests[req.id] != req {
		return
	}
	delete(p.requests, req.id)
	p.releaseSlot(req)
	if req.cancel != nil {
		req.cancel()
	}
	if req.hold != nil {
		p.holdCount--
		if p.holdCount == 0 && p != p.conns.active && p != p.conns.pending {
			p.close()
		}
	}
}

// cancelRequest cancels a hold's request, with the same effect as closing its connection. The caller must hold
// connManager.mu.
func (p *pipeline) cancelRequest(req *pipelineRequest) {
	if p.requests[req.id] == req && req.written && !p.unary {
		p.enqueue(&pipelineRequest{payload: api.PipelineRequest{Op: "cancel", RequestID: req.id}, onResponse: func(*pipelineMessage) {}})
	}
	p.removeRequest(req)
}

// tick sends a keepalive if one is due and returns the time until the next. It also closes the pipeline if it has
// been idle for too long. runTime is how long the process has been running since the previous tick. The caller must
// hold connManager.mu.
func (p *pipeline) tick(now instant, runTime time.Duration, paused bool) time.Duration {
	if p.pendingKeepAlives > 0 {
		p.unresponsiveTime += runTime
	}
	if p.idleTime += runTime; p.holdCount > 0 || len(p.requests) > 0 && p.unresponsiveTime < responseTimeout {
		p.idleTime = 0
	} else if p.idleTime >= pipelineIdleTimeout {
		p.close()
	}
	if p.holdCount == 0 {
		return maxTickInterval
	}
	if paused || now.since(p.keepAliveSentAt) >= p.conns.keepAliveInterval {
		p.sendKeepAlive()
	}
	return p.conns.keepAliveInterval - now.since(p.keepAliveSentAt)
}

// close closes a pipeline that is no longer needed. The sidecar releases its holds unless they were resumed on
// another connection. The caller must hold connManager.mu.
func (p *pipeline) close() {
	p.cancel(errPipelineUnused)
	if p.conns.active == p {
		p.conns.active = nil
	}
	if p.conns.pending == p {
		p.conns.pending = nil
	}
}

// roundTrip sends a request that has a single response and waits for that response.
func (p *pipeline) roundTrip(ctx context.Context, r *request) error {
	cm, respCh := p.conns, make(chan *pipelineMessage, 1)
	cm.mu.Lock()
	if p.ctx.Err() != nil {
		cm.mu.Unlock()
		return &unreachableError{r.op, errNoResponse}
	}
	p.enqueue(&pipelineRequest{payload: r.pipelinePayload(), onResponse: func(msg *pipelineMessage) { respCh <- msg }, priority: priorityNormal})
	cm.mu.Unlock()
	select {
	case msg := <-respCh:
		switch {
		case msg == nil:
			return &unreachableError{r.op, io.ErrUnexpectedEOF}
		case msg.Status >= 400:
			return msg.toError(r.op)
		}
		return nil
	case <-ctx.Done():
		cm.mu.Lock()
		if p.unresponsiveTime++; p.pendingKeepAlives == 0 && p.ctx.Err() == nil { // bypass the pipeline until it responds again
			p.sendKeepAlive()
		}
		cm.mu.Unlock()
		return &unreachableError{r.op, transportError(ctx, ctx.Err())}
	}
}

// pipelinePayload converts r to its pipeline representation.
func (r *request) pipelinePayload() api.PipelineRequest {
	payload := api.PipelineRequest{Op: r.pipelineOp, Lease: r.lease, Owner: r.form.Get("owner"), TTL: r.form.Get("ttl"),
		Wait: r.form.Get("wait"), Mode: r.form.Get("mode"), Round: r.form.Get("round"), NextRunIn: r.form.Get("next_run_in"),
		NotStarted: r.query.Has("not_started"),
		Value:      r.form.Get("value")}
	if names := r.form.Get("names"); names != "" {
		payload.Names = strings.Split(names, ",")
	} else {
		payload.Name = r.name
	}
	if r.kind == KindElection {
		payload.Kind = string(r.kind)
	}
	payload.Limit, _ = strconv.Atoi(r.form.Get("limit"))
	payload.MaxAttempts, _ = strconv.Atoi(r.form.Get("max_attempts"))
	if exit, err := strconv.Atoi(r.query.Get("exit_code")); err == nil {
		payload.ExitCode = &exit
	}
	payload.Token, _ = strconv.ParseUint(r.query.Get("token"), 10, 64)
	for name, values := range r.form {
		if key, found := strings.CutPrefix(name, "metadata."); found {
			if payload.Metadata == nil {
				payload.Metadata = map[string]string{}
			}
			payload.Metadata[key] = values[0]
		}
	}
	return payload
}
