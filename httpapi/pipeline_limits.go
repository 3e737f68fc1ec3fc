package httpapi

import (
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/raftnode"
)

// A pipelined request counts against up to two limits. It is running until its response is written, and it is tracked
// for as long as it waits for or holds a lock.

// tooManyRunning is the error detail for a new lock request that exceeds MaxRunningPerPipeline or the Running limit.
const tooManyRunning = "request was not applied: too many acquire requests are in flight; " +
	"wait for some responses before sending more"

// tooManyTracked is the error detail for a request that exceeds the Waiting or Held limit.
const tooManyTracked = "request was not applied: this sidecar has reached its total or per-caller limit on " +
	"locks held or queued through pipelines"

// acquireRunning counts a request as running. If the pipeline is at its limit, a request for a new lock is rejected
// rather than blocked, so that the reader can reach any renewals behind it. Other requests block until a slot is
// free. While the sidecar or the caller is over the Running limit, each pipeline gets only a few slots.
func (p *pipeline) acquireRunning(pr *pipelineRequest) (prob *problem) {
	pr.class = pr.operation.class
	limit, limitNew := MaxRunningPerPipeline, MaxRunningPerPipeline
	ticket, withinLimit := p.req.api.limits.Running.Force(p.req.caller)
	if !withinLimit {
		limit, limitNew = minRunningPerPipeline, 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if pr.class == classNewLock && p.running[classNewLock] >= limitNew {
		prob = p.recordRejection(&problem{code: raftnode.Overloaded, detail: tooManyRunning})
		pr.class = classRespondOnly
	}
	for pr.class != classNewLock && p.running[pr.class] >= limit && !p.stopped {
		p.slotFreed.Wait()
	}
	p.running[pr.class]++
	pr.ticket = ticket
	return prob
}

// releaseRunning releases the slots of requests that are no longer running.
func (p *pipeline) releaseRunning(reqs []*pipelineRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pr := range reqs {
		if pr.ticket.Limiter() != nil {
			pr.ticket.Release()
			p.running[pr.class]--
		}
	}
	p.slotFreed.Signal()
}

// track registers a request that may wait in a queue or hold a lock, and counts it against limit.
func (p *pipeline) track(pr *pipelineRequest, limit *admission.Limiter) *problem {
	ticket, prob := pr.acquireSlot(limit, tooManyTracked)
	if prob != nil {
		return p.recordRejection(prob)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tracked[pr.params.id] != nil {
		ticket.Release()
		return invalidRequest("id", "a request with this id is still queued or holding its lock; use a unique id for each request")
	}
	p.tracked[pr.params.id] = pr
	pr.trackedTicket = ticket
	return nil
}

// countHeld moves a request that has been granted its lock to the Held limiter.
func (p *pipeline) countHeld(pr *pipelineRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if held := p.req.api.limits.Held; pr.trackedTicket.Limiter() != held {
		pr.trackedTicket.Release()
		pr.trackedTicket, _ = held.Force(p.req.caller) // even above the limit, because it already has the lock
	}
}

// untrack unregisters a tracked request. It does nothing if the request is not tracked.
func (p *pipeline) untrack(pr *pipelineRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pr.trackedTicket.Limiter() == nil {
		return
	}
	pr.trackedTicket.Release()
	delete(p.tracked, pr.params.id)
	delete(p.renewed, pr)
	if p.holds[pr.params.lease] == pr {
		delete(p.holds, pr.params.lease)
	}
}

// recordRejection counts a request that was rejected at a limit, and returns its problem.
func (p *pipeline) recordRejection(prob *problem) *problem {
	p.req.api.recorder.PipelineRejected()
	return prob
}
