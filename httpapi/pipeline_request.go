package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"runtime"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// pipelineRequest is one request within a pipeline, decoded from one line of the body.
type pipelineRequest struct {
	request
	seq              int // position in the body
	operation        *pipelineOperation
	resourceKind     *resourceKind // locks or elections
	class            requestClass  // the class it counts against while running
	attempt          uint64        // identifies an acquire request
	problem          *problem
	waitLimitProblem *problem // set if a hold may not wait because too many others are waiting
	result           locks.TimedResult
	cancelWait       chan struct{} // for a blocking acquire; closed by cancel

	// These fields, like request.ticket, are guarded by pipeline.mu.
	trackedTicket admission.Ticket // slot in Waiting or Held; empty unless the request is in pipeline.tracked
	inReady       bool             // the request is in pipeline.ready
	completed     bool             // the first result is available: result, problem and hold are set

	// These fields apply to holds and are owned by the handler goroutine.
	hold         *clientHold
	canceled     bool          // the client has canceled the request
	safeDeadline time.Duration // by the API's clock
}

// requestClass is a category of pipelined requests that has its own concurrency limit.
type requestClass int

const (
	classRespondOnly  requestClass = iota // needs no command
	classExistingLock                     // renews or releases a lock
	classNewLock
	numRequestClasses int = iota

	classResume requestClass = -1 // already holds its lock; limited only by the Held limiter
)

// pipelineOperation describes an operation that a pipelined request can name in its "op" field.
type pipelineOperation struct {
	class   requestClass
	op      string                                     // op of the equivalent unary request, for metrics
	params  paramSet                                   // accepted in addition to "id" and "op"
	start   func(*pipeline, *pipelineRequest) *problem // nil if the operation only needs a response
	respond func(*pipeline, *pipelineRequest)          // writes the success response; nil if writeHold does
}

var pipelineOperations = map[string]*pipelineOperation{
	"acquire":   {classNewLock, "lock_acquire", acquireParams | newParamSet(pKind, pName, pNames), (*pipeline).startAcquire, (*pipeline).respondGrant},
	"hold":      {classNewLock, "lock_hold", acquireParams | newParamSet(pKind, pName, pNames, pValue), (*pipeline).startHold, nil},
	"resume":    {classResume, "lock_hold", newParamSet(pKind, pName, pNames, pLease, pOwner), (*pipeline).addResume, nil},
	"renew":     {classExistingLock, "lock_renew", renewParams | newParamSet(pKind, pName), claimCommandStarter(lease.OpRenew), (*pipeline).respondGrant},
	"release":   {classExistingLock, "lock_release", releaseParams | newParamSet(pKind, pName), claimCommandStarter(lease.OpRelease), (*pipeline).respondRelease},
	"keepalive": {classRespondOnly, pipelineOp, 0, nil, (*pipeline).respondKeepAlive},
	"cancel":    {classRespondOnly, pipelineOp, newParamSet(pCall), nil, (*pipeline).respondCancel},
}

const pipelineOp = "pipeline"

// pipelineParams is the union of the parameters of all pipeline operations.
var pipelineParams = acquireParams | renewParams | releaseParams | newParamSet(pID, pDo, pKind, pName, pNames, pCall, pValue)

// unknownOperation is the placeholder for a request that does not name a valid operation.
var unknownOperation = &pipelineOperation{op: pipelineOp}

// readRequests starts a request for each line until the body is exhausted. Lines read after stop has been called have
// no effect.
func (p *pipeline) readRequests(body io.Reader) error {
	in := bufio.NewReaderSize(body, maxLineBytes)
	defer p.flushResumes()
	for count := 1; ; count++ {
		if count%linesPerYield == 0 {
			runtime.Gosched() // otherwise many busy pipelines would delay all other requests
		}
		line, err := in.ReadSlice('\n')
		tooLong := errors.Is(err, bufio.ErrBufferFull)
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = in.ReadSlice('\n')
		}
		if err != nil && err != io.EOF {
			return err // the line may be truncated
		}
		if line = bytes.TrimSpace(line); len(line) > 0 && !p.startRequest(count, line, tooLong) {
			return io.EOF
		}
		if ahead, _ := in.Peek(in.Buffered()); !bytes.Contains(ahead, []byte("\n")) {
			p.flushResumes() // batch the resumes that arrived together
		}
		if err != nil {
			return err
		}
	}
}

// startRequest parses one line and starts its request. It returns false if the pipeline has stopped.
func (p *pipeline) startRequest(seq int, line []byte, tooLong bool) bool {
	p.req.api.recorder.PipelineRequest()
	pr := &pipelineRequest{request: request{api: p.req.api, route: p.req.route, gin: p.req.gin, httpReq: p.req.httpReq, permissions: p.req.permissions, caller: p.req.caller,
		auditLog: p.req.auditLog, start: time.Now()}, seq: seq, operation: unknownOperation, resourceKind: lockKind}
	var prob *problem
	if tooLong {
		prob = &problem{code: api.CodeBodyTooLarge, detail: "request was not applied: line is too long"}
	} else {
		prob = pr.parse(line)
	}
	if pr.operation.class != classResume {
		if limitProb := p.acquireRunning(pr); prob == nil {
			prob = limitProb
		}
	}
	p.mu.Lock()
	stopped := p.stopped
	p.mu.Unlock()
	if stopped {
		prob = &problem{code: raftnode.Draining} // sent only if this sidecar is shutting down
	}
	if prob == nil && pr.operation.start != nil {
		if prob = pr.operation.start(p, pr); prob == nil {
			return true
		}
	}
	pr.problem = prob
	p.markCompleted(pr)
	return !stopped
}

func (pr *pipelineRequest) parse(line []byte) *problem {
	d := paramDecoder{allowed: pipelineParams, params: &pr.params}
	p := d.decodeJSON(line)
	if p == nil {
		p = d.finish()
	}
	if p != nil {
		if pr.params.id == 0 { // the ID may follow the invalid field
			var whole struct{ ID uint64 }
			_ = json.Unmarshal(line, &whole)
			pr.params.id = min(whole.ID, MaxInteger)
		}
		return p
	}
	operation, known := pipelineOperations[pr.params.op]
	switch {
	case pr.params.id == 0:
		return invalidRequest("id", "id is required and must be a positive integer; the response carries the same id")
	case !known:
		return invalidRequest("op", "op must be one of acquire, hold, resume, renew, release, keepalive or cancel")
	}
	pr.operation = operation
	return pr.checkParams()
}

// checkParams rejects parameters that belong to another operation or a higher feature level, and locks that the
// caller's key does not cover.
func (pr *pipelineRequest) checkParams() *problem {
	if p := pr.api.checkFeatureLevel("", pr.params.given); p != nil {
		return p
	}
	allowed := pr.operation.params | newParamSet(pID, pDo)
	if pr.params.given&^allowed != 0 {
		return invalidRequest("", "this operation accepts only %s", strings.Join(allowed.names(), ", "))
	}
	if pr.name = pr.params.name; !pr.operation.params.has(pName) {
		return nil
	}
	if pr.resourceKind = kindOf(pr.params.kind); pr.resourceKind == electionKind {
		if pr.params.given&newParamSet(pNames, pLimit, pMode, pRound) != 0 {
			return invalidRequest("kind", "election requests do not accept names, limit, mode or round")
		}
		if pr.operation.class == classNewLock && !pr.operation.params.has(pValue) {
			return invalidRequest("op", "use \"op\":\"hold\" to campaign in an election")
		}
	} else if pr.params.given.has(pValue) {
		return invalidParam(pValue, "value is only valid for a candidate in an election")
	}
	if len(pr.params.names) > 0 {
		if pr.name != "" {
			return invalidRequest("names", "pass name or names, not both")
		}
		return pr.prepareMultiLock()
	}
	if pr.name == "" {
		return invalidRequest("name", "name is required; specify the lock or election as \"name\":\"NAME\"")
	}
	if !pr.key.AllowsName(pr.name) {
		return pr.outOfScopeProblem("name " + quoteInput(pr.name))
	}
	return nil
}

// startAcquire starts an acquire. One that may wait in the queue runs in its own goroutine.
func (p *pipeline) startAcquire(pr *pipelineRequest) *problem {
	if pr.params.wait == 0 {
		return p.startCommand(pr, lockKind.acquireCommand(&pr.request))
	}
	pr.cancelWait = make(chan struct{})
	if prob := p.track(pr, pr.api.limits.Waiting); prob != nil {
		return prob
	}
	p.releaseRunning([]*pipelineRequest{pr}) // let other requests run while this one waits
	c := lockKind.acquireCommand(&pr.request)
	if prob := pr.authorizeCommand(&c); prob != nil {
		return prob
	}
	pr.attempt = c.Attempt
	go func() {
		ctx, cancel := context.WithTimeout(p.ctx, RequestTimeout+pr.params.wait)
		defer cancel()
		out, err := pr.api.node.AcquireUntil(ctx, c, pr.params.wait, pr.cancelWait)
		p.complete(pr, &out, err)
	}()
	return nil
}

// claimCommandStarter returns a function that starts a renewal or a release.
func claimCommandStarter(op lease.Op) func(*pipeline, *pipelineRequest) *problem {
	return func(p *pipeline, pr *pipelineRequest) *problem {
		c, prob := pr.resourceKind.claimCommand(&pr.request, op)
		if prob == nil {
			prob = p.startCommand(pr, c)
		}
		return prob
	}
}

// startCommand starts a non-blocking command.
func (p *pipeline) startCommand(pr *pipelineRequest, c lease.Command) *problem {
	if prob := pr.authorizeCommand(&c); prob != nil {
		return prob
	}
	pr.attempt = c.Attempt
	pr.api.node.Start(p.ctx, c, func(out locks.TimedResult, err error) { p.complete(pr, &out, err) })
	return nil
}

// complete records the outcome of a command that creates no hold.
func (p *pipeline) complete(pr *pipelineRequest, out *locks.TimedResult, err error) {
	pr.audit.record(out, err)
	if pr.problem = pr.resultToProblem(out, err); pr.problem == nil {
		pr.result = *out
	}
	p.markCompleted(pr)
}

// completeHold records the outcome of a hold request.
func (p *pipeline) completeHold(pr *pipelineRequest, h locks.Hold, out *locks.TimedResult, err error) {
	if pr.hold, pr.problem = pr.newClientHold(h, out, err); pr.problem == nil {
		pr.result = *out
	} else if pr.problem.code == lease.LockHeld && pr.waitLimitProblem != nil {
		pr.problem = pr.waitLimitProblem
	}
	p.markCompleted(pr)
}

// startHold starts a hold. Without a wait parameter, the hold waits indefinitely.
func (p *pipeline) startHold(pr *pipelineRequest) *problem {
	wait, limit := pr.holdWait(), pr.api.limits.Waiting
	if wait == 0 {
		limit = pr.api.limits.Held
	}
	prob := p.track(pr, limit)
	if prob != nil && prob.code == api.CodeTooManyRequests && wait != 0 { // a free lock can be acquired without queueing
		pr.waitLimitProblem, wait = prob, 0
		prob = p.track(pr, pr.api.limits.Held)
	}
	if prob != nil {
		return prob
	}
	c := pr.resourceKind.acquireCommand(&pr.request)
	pr.params.wait = 0 // the wait must not affect how errors of the first command are reported
	if prob := pr.authorizeCommand(&c); prob != nil {
		return prob
	}
	pr.params.lease = c.Lease
	pr.api.node.StartHold(p.ctx, c, wait, func() { p.markChanged(pr) }, func(h locks.Hold, out locks.TimedResult, err error) {
		p.completeHold(pr, h, &out, err)
	})
	return nil
}

// addResume adds a hold to the pending batch of resumes.
func (p *pipeline) addResume(pr *pipelineRequest) *problem {
	if pr.params.lease == "" {
		return invalidRequest("lease", "lease is required; pass the lease that holds the lock or leads the election")
	}
	c := pr.resourceKind.acquireCommand(&pr.request)
	if prob := pr.authorizeCommand(&c); prob != nil {
		return prob
	}
	if prob := p.track(pr, pr.api.limits.Held); prob != nil {
		return prob
	}
	p.resumes, p.resumeCommands = append(p.resumes, pr), append(p.resumeCommands, c)
	if len(p.resumes) == lease.MaxKeepAlive {
		p.flushResumes()
	}
	return nil
}

// flushResumes resumes all pending holds with a single command, so that clients can quickly recover thousands of
// locks after the sidecar restarts.
func (p *pipeline) flushResumes() {
	reqs, commands := p.resumes, p.resumeCommands
	p.resumes, p.resumeCommands = nil, nil
	if len(commands) > 0 {
		p.req.api.node.Resume(p.ctx, commands, func(i int) { p.markChanged(reqs[i]) },
			func(i int, h locks.Hold, out locks.TimedResult, err error) { p.completeHold(reqs[i], h, &out, err) })
	}
}
