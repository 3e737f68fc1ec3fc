package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
)

// openPipeline starts opening a pipeline in the background. The caller must hold mu.
func (cm *connManager) openPipeline(unary bool) *pipeline {
	p := &pipeline{conns: cm, unary: unary, draining: unary, ready: make(notifier, 1), requests: map[uint64]*pipelineRequest{},
		openedAt: cm.c.now(), addrs: cm.c.balancer.addrs.Load()}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	p.sendKeepAlive()
	run := p.runStream
	if unary {
		run = p.runUnary
	}
	go func() { cm.handlePipelineClosed(p, run()) }()
	return p
}

// runStream sends requests and dispatches responses until the connection closes. If no response arrives, either an
// HTTP proxy does not support full duplex or the sidecar is hung. A liveness probe distinguishes the two, because a
// hung sidecar does not respond to it either.
func (p *pipeline) runStream() error {
	c := p.conns.c
	req, err := http.NewRequestWithContext(p.ctx, http.MethodPost, c.baseURL+"/v1/pipeline", p)
	if err == nil {
		err = c.setAuthHeader(req)
	}
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-ndjson")
	req.Close = true // otherwise a sidecar without this endpoint waits for the whole body before responding
	timer := time.AfterFunc(pipelineOpenTimeout, p.cancelIfNoResponse)
	defer timer.Stop()
	resp, err := c.http.Do(req)
	if err == nil {
		defer resp.Body.Close()
		switch {
		case resp.StatusCode >= http.StatusInternalServerError, resp.StatusCode == http.StatusTooManyRequests:
			return readProblem("open pipeline", resp)
		case resp.StatusCode != http.StatusOK || mediaType(resp) != "application/x-ndjson":
			return errPipelineUnsupported // a unary request will surface the exact error
		}
		err = p.readMessages(resp.Body)
	}
	switch {
	case err != nil && strings.Contains(err.Error(), "malformed HTTP"): // see [Client.send]
		return errPipelineUnsupported
	case context.Cause(p.ctx) == errTimeout && c.probeLiveness():
		return errPipelineUnsupported
	}
	return transportError(p.ctx, err)
}

// readMessages dispatches each response line until the connection closes. It skips malformed lines, leaving their
// requests without a response, because closing the connection would release all locks.
func (p *pipeline) readMessages(body io.Reader) error {
	for in := bufio.NewReader(body); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return err
		}
		if msg := new(pipelineMessage); json.Unmarshal(line, msg) == nil {
			p.conns.dispatch(p, msg)
		}
	}
}

// cancelIfNoResponse cancels the pipeline if it has never responded. Once it has, it may carry holds, which closing
// the connection would release.
func (p *pipeline) cancelIfNoResponse() {
	p.conns.mu.Lock()
	defer p.conns.mu.Unlock()
	if !p.responded {
		p.cancel(errTimeout)
	}
}

// probeLiveness reports whether the sidecar promptly responds to GET /livez.
func (c *Client) probeLiveness() bool {
	ctx, cancel := context.WithTimeoutCause(context.Background(), time.Second, errTimeout)
	defer cancel()
	resp, err := c.send(ctx, &request{op: "probe", method: http.MethodGet, path: "/livez"}, "application/json")
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// Unary mode is the fallback for a network path that does not support full duplex, which includes most HTTP proxies,
// and for a sidecar that has no capacity for another pipeline. Every request is a separate HTTP request, and the
// client renews its own leases. If the program exits, its locks become available only when their TTL expires.

// runUnary serves the requests of a pipeline in unary mode until it closes.
func (p *pipeline) runUnary() error {
	for {
		reqs, closed := p.nextBatch()
		if closed {
			return context.Cause(p.ctx)
		}
		for _, req := range reqs {
			if req.hold == nil { // a keepalive; in this mode each renewal extends its own deadline
				p.conns.dispatch(p, &pipelineMessage{PipelineProblem: api.PipelineProblem{ID: req.id, Status: http.StatusOK}})
				continue
			}
			ctx, cancel := context.WithCancel(p.ctx)
			p.conns.mu.Lock()
			req.cancel = cancel
			if p.requests[req.id] != req {
				cancel()
			}
			p.conns.mu.Unlock()
			go p.runUnaryHold(ctx, req)
		}
	}
}

// runUnaryHold acquires a resource and renews it until ctx is done.
func (p *pipeline) runUnaryHold(ctx context.Context, req *pipelineRequest) {
	c, r := p.conns.c, *req.request
	deliver := func(msg *pipelineMessage) {
		msg.ID = req.id
		p.conns.dispatch(p, msg)
	}
	r.form = maps.Clone(r.form)
	waits := r.form.Get("wait") != "0s"
	if waits && r.kind == KindLock && !r.form.Has("names") {
		r.wait = maxWaitTimeout
		r.form.Set("wait", maxWaitTimeout.String())
	}
	if r.pipelineOp == "resume" { // already held, so only renew
		waits = false
		r.method, r.path, r.form = http.MethodPut, "/v1/"+string(r.kind)+"s/"+r.name, url.Values{}
	}
	for failures := 0; ctx.Err() == nil; {
		var resp pipelineMessage // covers the fields of both [api.LockGrant] and [api.Candidacy]
		sent := c.now()
		err := c.doOnce(ctx, &r, &resp)
		delay := time.Duration(0)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && r.method == http.MethodPut && isRetryable(err):
			failures++
			delay = min(retryBackoff(failures, err), cmp.Or(r.timeout, initialBackoff))
		case err != nil:
			deliver(unaryErrorMessage(err))
			return
		case resp.Lease != r.lease || resp.TTL <= 0:
			deliver(unaryErrorMessage(unexpectedResponseError(r.op, "grant does not match the request")))
			return
		case resp.State == "standby":
			deliver(&pipelineMessage{Event: "queued", Position: resp.Position})
			delay = initialBackoff - c.now().since(sent) // a draining sidecar responds without blocking
		default:
			failures = 0
			if waits && c.now().since(sent) > resp.TTL.Duration()/3 {
				break // validity is measured from the old send time, so renew immediately
			}
			waits = false
			resp.Status, resp.sentAt = http.StatusOK, sent
			deliver(&resp)
			delay = resp.TTL.Duration()/3 - c.now().since(sent)
		}
		// All subsequent requests are renewals.
		r.method, r.path, r.form, r.wait = http.MethodPut, "/v1/"+string(r.kind)+"s/"+r.name, url.Values{}, 0
		if r.timeout = max(time.Second, resp.TTL.Duration()/3); resp.State == "standby" {
			r.wait, r.form = longPollTimeout, buildParams("wait", longPollTimeout)
		}
		sleep(ctx, delay)
	}
}

// unaryErrorMessage wraps the error from a unary request in a pipeline message.
func unaryErrorMessage(err error) *pipelineMessage {
	return &pipelineMessage{PipelineProblem: api.PipelineProblem{Status: http.StatusServiceUnavailable}, err: err}
}
