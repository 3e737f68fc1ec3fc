package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/sidelock/sidelock/api"
)

const (
	// readPipelineTimeout is how long a read pipeline stays open without a successful response, whether it is idle or
	// stuck.
	readPipelineTimeout = time.Second
	// readsBeforePipeline is the number of plain reads after which the client opens a read pipeline. The count starts
	// over after a gap that would have closed the pipeline.
	readsBeforePipeline = 10
	// readPipelineBackoff is the delay after a read pipeline was rejected or never responded.
	readPipelineBackoff = time.Minute
	// maxPendingReads limits the requests on a read pipeline, which remain there even if their callers have given up.
	maxPendingReads = 4096
)

// readManager sends frequent reads through POST /v1/pipeline/reads (docs/adr/0019). It only ever delivers a success.
// After anything else, the caller sends a plain request, which takes care of errors, retries and failover.
type readManager struct {
	mu              sync.Mutex
	pipeline        *readPipeline // nil unless one is open or being opened
	plainReads      int           // counts toward readsBeforePipeline
	lastPlainReadAt time.Time
	backoffUntil    time.Time
}

// readPipeline is one connection of a [readManager].
type readPipeline struct {
	manager       *readManager
	ctx           context.Context
	cancel        context.CancelFunc
	requestsReady notifier

	// The remaining fields are guarded by manager.mu.
	balancerAddrs *[]endpoint // the balancer's address list at the first response; nil before it
	unsentLines   bytes.Buffer
	unsent        map[readTarget]*pipelinedRead // reads of which no byte has left unsentLines
	pending       map[uint64]*pipelinedRead     // reads without a response, by ID
	lastRequestID uint64
}

// readTarget identifies the resource to read.
type readTarget struct {
	Kind Kind   `json:"kind,omitzero"`
	Name string `json:"name,omitzero"`
}

// pipelinedRead is a request for which one or more callers wait.
type pipelinedRead struct {
	done     chan struct{}
	response api.PipelineGetResponse // has neither a lock nor an election after a failure
}

// getResource reads a lock or an election, which field selects from a pipelined response. Concurrent callers may get the
// same result, so they must copy whatever they pass on to the application.
func getResource[T any](ctx context.Context, c *Client, t readTarget, field func(*api.PipelineGetResponse) *T) (*T, error) {
	addrs := c.balancer.addrs.Load()
	var read *pipelinedRead
	if ctx.Err() == nil && api.IsValidName(t.Name) {
		read = c.readManager.enqueue(t, c.balancer)
	}
	if read != nil {
		select {
		case <-read.done:
			if result := field(&read.response); result != nil {
				return result, nil
			}
		case <-ctx.Done(): // doWithRetries returns the error without sending anything
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				c.balancer.rotateAddrs(addrs) // as after a plain request, so that the next read avoids a hung sidecar
			}
		}
	}
	r := newRequest("get", http.MethodGet, t.Kind, t.Name)
	r.timeout = readResponseTimeout
	result := new(T)
	if err := c.doWithRetries(ctx, &r, result, c.retryTimeout); err != nil {
		return nil, err
	}
	if read == nil { // otherwise the reads that Close interrupts would open the next pipeline
		c.readManager.countPlainRead(c)
	}
	return result, nil
}

// enqueue returns nil if no pipeline can take the read. Identical reads share a request for as long as it is unsent. That
// is linearizable, because the request then leaves after each of the calls started.
func (m *readManager) enqueue(t readTarget, b *balancer) *pipelinedRead {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.pipeline
	if p == nil || p.balancerAddrs == nil || len(p.pending) >= maxPendingReads {
		return nil
	}
	if p.balancerAddrs != b.addrs.Load() { // the client has failed over to another sidecar
		m.closeLocked()
		return nil
	}
	read := p.unsent[t]
	if read == nil {
		read = &pipelinedRead{done: make(chan struct{})}
		p.unsent[t] = read
		p.pending[p.appendLine("get", t)] = read
	}
	return read
}

// countPlainRead records a successful plain read, and opens a pipeline in the background if reads are frequent.
func (m *readManager) countPlainRead(c *Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if now.Sub(m.lastPlainReadAt) >= readPipelineTimeout {
		m.plainReads = 0
	}
	m.lastPlainReadAt = now
	m.plainReads++
	if m.plainReads < readsBeforePipeline || m.pipeline != nil || now.Before(m.backoffUntil) {
		return
	}
	p := &readPipeline{
		manager:       m,
		requestsReady: make(notifier, 1),
		unsent:        map[readTarget]*pipelinedRead{},
		pending:       map[uint64]*pipelinedRead{},
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.appendLine("keepalive", readTarget{}) // its response shows that the path is full duplex
	m.pipeline = p
	go p.run(c)
}

// close closes the pipeline, if there is one. Its pending reads continue as plain requests.
func (m *readManager) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closeLocked()
}

func (m *readManager) closeLocked() {
	if p := m.pipeline; p != nil {
		p.cancel()
		for _, read := range p.pending {
			close(read.done)
		}
		clear(p.pending)
	}
	m.pipeline = nil
	m.plainReads = 0
}

// appendLine queues a request for sending and returns its ID. The caller must hold manager.mu.
func (p *readPipeline) appendLine(op string, t readTarget) uint64 {
	p.lastRequestID++
	line := struct { // much cheaper to encode than an api.PipelineRequest
		ID uint64 `json:"id"`
		Op string `json:"op"`
		readTarget
	}{p.lastRequestID, op, t}
	_ = newPipelineEncoder(&p.unsentLines).Encode(&line) // cannot fail for these field types
	p.requestsReady.notify()
	return line.ID
}

// Read implements [io.Reader] for the body of the HTTP request. It blocks until there are requests to send.
func (p *readPipeline) Read(b []byte) (int, error) {
	for {
		select {
		case <-p.requestsReady:
			runtime.Gosched() // let runnable goroutines add requests to the same write
		case <-p.ctx.Done():
			return 0, io.EOF
		}
		p.manager.mu.Lock()
		clear(p.unsent)
		n, _ := p.unsentLines.Read(b)
		if p.unsentLines.Len() > 0 {
			p.requestsReady.notify()
		}
		p.manager.mu.Unlock()
		if n > 0 || len(b) == 0 {
			return n, nil
		}
	}
}

// run dispatches responses until the connection fails or times out.
func (p *readPipeline) run(c *Client) {
	defer p.fail()
	timeout := time.AfterFunc(readPipelineTimeout, p.fail)
	defer timeout.Stop()
	req, err := c.newPipelineRequest(p.ctx, "/v1/pipeline/reads", p)
	if err != nil {
		return
	}
	resp, err := c.httpClient.Do(req)
	if err != nil {
		return
	}
	defer resp.Body.Close()
	if !isPipelineResponse(resp) {
		return
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(make([]byte, bufio.MaxScanTokenSize), maxResponseBytes)
	for lines.Scan() {
		var msg api.PipelineGetResponse
		if json.Unmarshal(lines.Bytes(), &msg) != nil {
			return
		}
		if msg.Status == http.StatusOK {
			timeout.Reset(readPipelineTimeout)
		}
		p.dispatch(&msg, c.balancer)
	}
}

// dispatch passes a response to the callers that wait for it.
func (p *readPipeline) dispatch(msg *api.PipelineGetResponse, b *balancer) {
	p.manager.mu.Lock()
	defer p.manager.mu.Unlock()
	if p.balancerAddrs == nil && msg.Status == http.StatusOK {
		p.balancerAddrs = b.addrs.Load()
	}
	if read := p.pending[msg.ID]; read != nil {
		delete(p.pending, msg.ID)
		read.response = *msg
		close(read.done)
	}
}

// fail closes the pipeline unless it is closed already, and starts the backoff if it has never responded.
func (p *readPipeline) fail() {
	m := p.manager
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pipeline != p {
		return
	}
	if p.balancerAddrs == nil {
		m.backoffUntil = time.Now().Add(readPipelineBackoff)
	}
	m.closeLocked()
}
