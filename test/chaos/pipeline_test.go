//go:build e2e

package chaos_test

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
	"github.com/sidelock/sidelock/test/chaos"
)

// TestPipeline_EverythingDies_NoPromiseBreaks: thousands of callers share one connection, while Raft
// leaders, the sidecar that they ask, and the connection itself die. A lock never has two holders,
// its tokens rise, and each call is answered or its connection ends.
func TestPipeline_EverythingDies_NoPromiseBreaks(t *testing.T) {
	t.Parallel()
	const callers, names = 2000, 1000
	g := chaos.Start(t, 3)
	o := &orderDesk{t: t, locks: make([]order, names), group: g}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i := range callers {
		running.Go(func() {
			for ctx.Err() == nil {
				o.process(ctx, uint64(i+1), mathrand.IntN(names))
			}
		})
	}
	for fault := range 6 {
		before := o.grants.Load()
		chaos.Until(t, time.Minute, "a thousand further grants", func() error {
			if done := o.grants.Load() - before; done < 1000 {
				return fmt.Errorf("%d grants", done)
			}
			return nil
		})
		switch fault % 3 {
		case 0:
			restart(g.Leader())
		case 1:
			restart(o.connect(ctx).node)
		case 2:
			o.connect(ctx).end(errors.New("closed by the test"))
		}
	}
	stop()
	running.Wait()
	t.Logf("%d grants, %d of them of holds; %d calls without an answer", o.grants.Load(), o.holds.Load(), o.cut.Load())
	if o.cut.Load() == 0 || o.holds.Load() == 0 {
		t.Error("the faults met no call")
	}
}

func restart(n *chaos.Node) {
	n.Kill()
	n.Start()
	n.AwaitReady()
}

// orderDesk has locks that many callers want, through one connection at a time.
type orderDesk struct {
	t     *testing.T
	group *chaos.Group
	locks []order

	grants, holds, cut atomic.Int64

	mu   sync.Mutex
	conn *pipeline
}

// order is what the callers know of one lock.
type order struct{ holder, token atomic.Uint64 }

// connect returns the connection, and opens another one if it has ended.
func (o *orderDesk) connect(ctx context.Context) *pipeline {
	o.mu.Lock()
	defer o.mu.Unlock()
	for ctx.Err() == nil && (o.conn == nil || o.conn.over()) {
		n := o.group.Nodes[mathrand.IntN(len(o.group.Nodes))]
		if p, err := openPipeline(n); err == nil {
			o.conn = p
		} else {
			pause(ctx, 10*time.Millisecond)
		}
	}
	return o.conn
}

// process takes the lock of one order and releases it. It repeats a call without an answer with the
// same lease.
func (o *orderDesk) process(ctx context.Context, caller uint64, number int) {
	lock := &o.locks[number]
	call := api.PipelineCall{Do: "acquire", Name: fmt.Sprintf("order-%d", number), Lease: rand.Text(), TTL: "1m"}
	switch mathrand.IntN(3) {
	case 0:
		call.Wait = "1s"
	case 1:
		call.Do, call.Wait = "hold", "0s"
	}
	answer := o.call(call)
	if answer.Status/100 != 2 {
		return
	}
	o.grants.Add(1)
	if lock.holder.Load() != 0 {
		o.t.Errorf("order %d has two holders", number)
	}
	if before := lock.token.Swap(answer.Token); before >= answer.Token {
		o.t.Errorf("order %d: token %d follows %d", number, answer.Token, before)
	}
	if call.Do == "hold" { // the end of the connection may release it at any time
		o.holds.Add(1)
	} else {
		lock.holder.Store(caller)
		pause(ctx, time.Millisecond)
		lock.holder.Store(0)
	}
	call.Do, call.TTL, call.Wait = "release", "", ""
	if answer = o.call(call); answer.Status != http.StatusOK && answer.Code != api.LeaseEnded {
		o.t.Errorf("release: %+v", answer)
	}
}

// call repeats a call until its outcome is known.
func (o *orderDesk) call(call api.PipelineCall) pipelineAnswer {
	for {
		p := o.connect(context.Background())
		answer, err := p.do(call)
		switch {
		case err != nil:
			o.cut.Add(1)
		case answer.Status < 500 && answer.Status != http.StatusTooManyRequests:
			return answer
		}
		pause(context.Background(), time.Duration(mathrand.IntN(20))*time.Millisecond)
	}
}

// pipeline is a client of POST /v1/pipeline.
type pipeline struct {
	node *chaos.Node
	out  *io.PipeWriter
	hang context.CancelFunc

	mu    sync.Mutex
	last  uint64
	calls map[uint64]chan pipelineAnswer
	err   error
}

type pipelineAnswer struct {
	api.PipelineProblem
	Token uint64 `json:"token"`
	Event string `json:"event"`
}

func openPipeline(n *chaos.Node) (*pipeline, error) {
	ctx, hang := context.WithCancel(context.Background())
	body, out := io.Pipe()
	p := &pipeline{node: n, out: out, hang: hang, calls: map[uint64]chan pipelineAnswer{}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.API+"/v1/pipeline", body)
	if err != nil {
		return nil, err
	}
	// If the sidecar dies now, net/http waits for the end of the body before it returns an error.
	late := time.AfterFunc(5*time.Second, func() { out.CloseWithError(errors.New("the sidecar is silent")) })
	resp, err := (&http.Transport{}).RoundTrip(req)
	late.Stop()
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	if err != nil {
		hang()
		return nil, err
	}
	go func() {
		defer resp.Body.Close()
		lines := bufio.NewReader(resp.Body)
		for {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				p.end(err)
				return
			}
			p.take(line)
		}
	}()
	return p, nil
}

func (p *pipeline) take(line []byte) {
	var a pipelineAnswer
	if err := json.Unmarshal(line, &a); err != nil {
		p.end(err)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if answer := p.calls[a.ID]; answer != nil && a.Event == "" {
		delete(p.calls, a.ID)
		answer <- a
	}
}

func (p *pipeline) over() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err != nil
}

// end closes the connection. Open calls get no answer.
func (p *pipeline) end(err error) {
	p.mu.Lock()
	calls := p.calls
	p.calls = map[uint64]chan pipelineAnswer{}
	if p.err == nil {
		p.err = err
	}
	p.mu.Unlock()
	p.hang()
	p.out.CloseWithError(err)
	for _, answer := range calls {
		close(answer)
	}
}

// do sends a call and waits for its answer, or for the end of the connection.
func (p *pipeline) do(call api.PipelineCall) (pipelineAnswer, error) {
	answer := make(chan pipelineAnswer, 1)
	p.mu.Lock()
	if p.err != nil {
		p.mu.Unlock()
		return pipelineAnswer{}, p.err
	}
	p.last++
	call.ID = p.last
	p.calls[call.ID] = answer
	p.mu.Unlock()
	line, err := json.Marshal(call)
	if err != nil {
		return pipelineAnswer{}, err
	}
	if _, err := p.out.Write(append(line, '\n')); err != nil {
		return pipelineAnswer{}, err
	}
	select {
	case a, answered := <-answer:
		if !answered {
			return a, io.ErrUnexpectedEOF
		}
		return a, nil
	case <-time.After(time.Minute):
		return pipelineAnswer{}, fmt.Errorf("no answer to %s", line)
	}
}
