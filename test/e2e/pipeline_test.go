//go:build e2e

package e2e_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestPipeline_CrashesAndDisconnects_KeepsGuarantees has thousands of callers share two connections while the Raft
// leader, a sidecar and the connections themselves are killed. A lock must never have two holders, its tokens must
// increase, and every request must get a response unless its connection closes.
func TestPipeline_CrashesAndDisconnects_KeepsGuarantees(t *testing.T) {
	parallel(t)
	const callers, names = 2000, 1000
	g := testcluster.Start(t, 3)
	o := &pipelineWorkload{t: t, locks: make([]lockState, names), cluster: g, rng: testenv.Rand(t),
		conns: map[bool]*pipelineClient{}}
	seed := testenv.Seed(t)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i := range callers {
		running.Go(func() {
			rng := mathrand.New(mathrand.NewPCG(seed, uint64(i)))
			for ctx.Err() == nil {
				o.lockAndRelease(ctx, rng)
			}
		})
	}
	for fault := range 6 {
		before := o.grants.Load()
		testcluster.Eventually(t, testenv.Timeout, "a thousand further grants", func() error {
			if done := o.grants.Load() - before; done < 1000 {
				return fmt.Errorf("%d grants", done)
			}
			return nil
		})
		switch fault % 3 {
		case 0:
			killAndRestart(g.Leader())
		case 1:
			killAndRestart(o.connect(ctx, fault == 1).node)
		case 2:
			o.connect(ctx, true).close(errors.New("closed by the test"))
			o.connect(ctx, false).close(errors.New("closed by the test"))
		}
	}
	stop()
	running.Wait()
	t.Logf("%d grants, %d of them direct; %d calls without a response", o.grants.Load(), o.directGrants.Load(),
		o.interrupted.Load())
	// Neither count can be zero by chance: a third of all requests are direct, and the connections of 2,000 busy callers
	// break at least six times.
	if o.interrupted.Load() == 0 || o.directGrants.Load() == 0 {
		t.Error("no request or hold was affected by a fault, so the test is inconclusive")
	}
}

func killAndRestart(n *testcluster.Node) {
	n.Kill()
	n.Start()
	n.AwaitReady()
}

// pipelineWorkload is a set of locks for which many callers contend through two shared connections. One is
// direct, so closing it releases its locks. The locks of the other last until they are released or expire.
type pipelineWorkload struct {
	t       *testing.T
	cluster *testcluster.Cluster
	locks   []lockState

	grants, directGrants, interrupted atomic.Int64

	mu    sync.Mutex
	conns map[bool]*pipelineClient // by whether they are direct
	rng   *mathrand.Rand           // chooses the node of each connection
}

// lockState is what the callers know about one lock.
type lockState struct {
	working atomic.Uint64 // token of the caller that is working under the lock; 0 if none is
	token   atomic.Uint64 // highest token so far
}

// recordToken records a token and returns the highest one before it.
func (l *lockState) recordToken(token uint64) uint64 {
	for {
		if before := l.token.Load(); before >= token || l.token.CompareAndSwap(before, token) {
			return before
		}
	}
}

// connect returns a shared connection, opening a new one if it has been closed.
func (w *pipelineWorkload) connect(ctx context.Context, direct bool) *pipelineClient {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ctx.Err() == nil && (w.conns[direct] == nil || w.conns[direct].isClosed()) {
		n := w.cluster.Nodes[w.rng.IntN(len(w.cluster.Nodes))]
		if p, err := openPipeline(n, direct); err == nil {
			w.conns[direct] = p
		} else {
			sleep(ctx, 10*time.Millisecond)
		}
	}
	return w.conns[direct]
}

// lockAndRelease acquires and releases one lock. A request that gets no response is retried with the same lease.
func (w *pipelineWorkload) lockAndRelease(ctx context.Context, rng *mathrand.Rand) {
	number := rng.IntN(len(w.locks))
	lock := &w.locks[number]
	call := api.PipelineRequest{Op: "hold", Name: fmt.Sprintf("order-%d", number), Lease: rand.Text(), TTL: "1m", Wait: "0s"}
	direct := false
	switch rng.IntN(3) {
	case 0:
		call.Wait = "1s"
	case 1:
		direct = true
	}
	beforeRequest := lock.token.Load()
	response := w.doWithRetry(call, direct, rng)
	if response.Status/100 != 2 {
		return
	}
	w.grants.Add(1)
	working, before := lock.working.Load(), lock.recordToken(response.Token)
	if direct {
		// A closed connection may release a hold at any time, so later holders may have overtaken this goroutine.
		before = beforeRequest
		if working > response.Token {
			working = 0
		}
	}
	if working != 0 {
		w.t.Errorf("order %d has two holders", number)
	}
	if before >= response.Token {
		w.t.Errorf("order %d: token %d follows %d", number, response.Token, before)
	}
	if direct {
		w.directGrants.Add(1)
	} else {
		lock.working.Store(response.Token)
		sleep(ctx, time.Millisecond)
		lock.working.Store(0)
	}
	call.Op, call.TTL, call.Wait = "release", "", ""
	if response = w.doWithRetry(call, direct, rng); response.Status != http.StatusOK && response.Code != api.CodeLeaseEnded {
		w.t.Errorf("release: %+v", response)
	}
}

// doWithRetry retries a request until its outcome is known.
func (w *pipelineWorkload) doWithRetry(call api.PipelineRequest, direct bool, rng *mathrand.Rand) pipelineResponse {
	for {
		p := w.connect(context.Background(), direct)
		response, err := p.do(call)
		switch {
		case err != nil:
			w.interrupted.Add(1)
		case response.Status < 500 && response.Status != http.StatusTooManyRequests:
			return response
		}
		sleep(context.Background(), time.Duration(rng.IntN(20))*time.Millisecond)
	}
}

// pipelineClient is a client of POST /v1/pipeline.
type pipelineClient struct {
	node   *testcluster.Node
	out    *io.PipeWriter
	cancel context.CancelFunc

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan pipelineResponse
	err     error
}

type pipelineResponse struct {
	api.PipelineProblem
	Token uint64 `json:"token"`
	Event string `json:"event"`
}

func openPipeline(n *testcluster.Node, direct bool) (*pipelineClient, error) {
	ctx, cancel := context.WithCancel(context.Background())
	body, out := io.Pipe()
	p := &pipelineClient{node: n, out: out, cancel: cancel, pending: map[uint64]chan pipelineResponse{}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.API+"/v1/pipeline", body)
	if err != nil {
		return nil, err
	}
	if direct {
		req.Header.Set("Sidelock-Socket", "direct")
	}
	// If the sidecar dies now, net/http does not return an error until the request body is closed.
	late := time.AfterFunc(5*time.Second, func() { out.CloseWithError(errors.New("the sidecar is silent")) })
	resp, err := (&http.Transport{}).RoundTrip(req)
	late.Stop()
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	if err != nil {
		cancel()
		return nil, err
	}
	go func() {
		defer resp.Body.Close()
		lines := bufio.NewReader(resp.Body)
		for {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				p.close(err)
				return
			}
			p.dispatch(line)
		}
	}()
	return p, nil
}

func (p *pipelineClient) dispatch(line []byte) {
	var a pipelineResponse
	if err := json.Unmarshal(line, &a); err != nil {
		p.close(err)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if response := p.pending[a.ID]; response != nil && a.Event == "" {
		delete(p.pending, a.ID)
		response <- a
	}
}

func (p *pipelineClient) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err != nil
}

// close closes the connection. Pending requests get no response.
func (p *pipelineClient) close(err error) {
	p.mu.Lock()
	calls := p.pending
	p.pending = map[uint64]chan pipelineResponse{}
	if p.err == nil {
		p.err = err
	}
	p.mu.Unlock()
	p.cancel()
	p.out.CloseWithError(err)
	for _, response := range calls {
		close(response)
	}
}

// do sends a request and waits until its response arrives or the connection is closed.
func (p *pipelineClient) do(call api.PipelineRequest) (pipelineResponse, error) {
	response := make(chan pipelineResponse, 1)
	p.mu.Lock()
	if p.err != nil {
		p.mu.Unlock()
		return pipelineResponse{}, p.err
	}
	p.lastID++
	call.ID = p.lastID
	p.pending[call.ID] = response
	p.mu.Unlock()
	line, err := json.Marshal(call)
	if err != nil {
		return pipelineResponse{}, err
	}
	if _, err := p.out.Write(append(line, '\n')); err != nil {
		return pipelineResponse{}, err
	}
	select {
	case a, answered := <-response:
		if !answered {
			return a, io.ErrUnexpectedEOF
		}
		return a, nil
	case <-time.After(time.Minute):
		return pipelineResponse{}, fmt.Errorf("no response to %s", line)
	}
}
