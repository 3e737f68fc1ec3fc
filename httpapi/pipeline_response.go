package httpapi

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// writeUpdate writes whatever has not yet been reported about a request.
func (p *pipeline) writeUpdate(pr *pipelineRequest) {
	switch {
	case pr.hold != nil:
		p.writeHold(pr)
		return
	case pr.problem != nil:
		p.writeProblem(pr, pr.problem)
	default:
		pr.operation.respond(p, pr)
	}
	p.untrack(pr)
}

func (p *pipeline) respondGrant(pr *pipelineRequest) {
	if pr.result.State == lease.Waiting { // a candidate that is not the leader
		p.writeProblem(pr, &problem{code: lease.NotHolder})
		return
	}
	p.writeGrant(pr, pr.result.ValidForAt(p.now))
}

func (p *pipeline) respondKeepAlive(pr *pipelineRequest) {
	p.writeResponse(pr, &api.PipelineKeepAlive{ID: pr.params.id, Status: http.StatusOK, Holds: p.takeValidities(),
		Draining: p.req.api.node.Draining()})
}

func (p *pipeline) respondCancel(pr *pipelineRequest) {
	p.writeResponse(pr, &api.PipelineCancelResponse{ID: pr.params.id, Status: http.StatusOK, Found: p.cancel(pr.params.requestID)})
}

func (p *pipeline) respondRelease(pr *pipelineRequest) {
	held := p.holds[pr.params.lease]
	if held != nil && held.hold.notified && (held.name == pr.name || slices.Contains(held.params.names, pr.name)) {
		held.hold.MarkReleased()
		p.untrack(held)
	}
	p.writeResponse(pr, &api.PipelineReleaseResponse{ID: pr.params.id, Status: http.StatusOK,
		ReleaseResponse: api.ReleaseResponse{Name: pr.name, State: "released"}})
}

// writeResponse writes the success response to a request and records its metrics.
func (p *pipeline) writeResponse(pr *pipelineRequest, resp any) {
	p.out.encode(resp)
	p.req.api.recorder.Request(pr.operation.op, codeLabel(lease.OK), time.Since(pr.start).Seconds())
}

// writeGrant writes the response to a request that holds its lock. If the safe deadline has passed, another client
// may have the lock by now, so it reports an unknown outcome instead.
func (p *pipeline) writeGrant(pr *pipelineRequest, validFor time.Duration) {
	if validFor <= 0 {
		p.writeProblem(pr, &problem{code: raftnode.OutcomeUnknown, lease: pr.lease,
			detail: "the lease may have expired before this response was sent; retry with the same lease ID"})
		return
	}
	out := pr.result
	out.ValidFor = validFor
	grant := *toLockGrant(pr.name, out).(*api.LockGrant)
	grant.Names, grant.State = pr.params.names, pr.resourceKind.holding
	p.writeResponse(pr, &api.PipelineGrant{ID: pr.params.id, Status: successStatus(&out), LockGrant: grant})
}

func (p *pipeline) writeProblem(pr *pipelineRequest, prob *problem) {
	if prob.code == clientGone {
		return
	}
	pr.auditDenial(pr.operation.op, pr.name, prob)
	c := codeInfos[prob.code]
	p.out.encode(&api.PipelineProblem{ID: pr.params.id, Status: c.status, RetryAfter: prob.retryAfter(c.status),
		Problem: *prob.toAPI(c)})
	p.req.api.recorder.Request(pr.operation.op, string(prob.code), time.Since(pr.start).Seconds())
}

// writeEvent writes an event about a request that is waiting for or holding its lock.
func (p *pipeline) writeEvent(pr *pipelineRequest, event string, position int, reason, why string) {
	p.out.encode(&api.PipelineEvent{ID: pr.params.id, Event: event, Position: position, Reason: reason, Message: why})
}

// writeHold writes whatever has not yet been reported about a hold. If several requests use the same lease, only the
// latest keeps its hold. Closing an earlier one withdraws only that request, so the lock stays held.
func (p *pipeline) writeHold(pr *pipelineRequest) {
	if pr.trackedTicket.Limiter() == nil { // already released or canceled
		return
	}
	state, latest := pr.hold.State(), p.holds[pr.params.lease]
	switch {
	case state.Lost != "":
		p.writeLoss(pr, &state)
	case state.Closing && !pr.hold.notified:
		p.detachSuperseded(pr)
	case pr.canceled && state.ClaimState == lease.Waiting:
		pr.hold.CancelWait() // the response will report that the lease has left the queue
	case pr.canceled, latest != nil && latest.seq > pr.seq:
		p.cancelHold(pr)
	default:
		p.holds[pr.params.lease] = pr
		p.writeState(pr, &state)
		if latest != nil && latest != pr {
			p.cancelHold(latest) // after the first response to the request that replaces it
		}
	}
}

// detachSuperseded responds to a hold that has stopped waiting because another connection now waits with the same
// lease. If the sidecar is shutting down, closing the pipeline serves as the response.
func (p *pipeline) detachSuperseded(pr *pipelineRequest) {
	select {
	case <-p.req.api.node.ShutdownCh():
	default:
		p.writeOutcomeUnknown(pr)
		p.closeHold(pr, holdDetached)
	}
}

// writeOutcomeUnknown responds to a hold whose lease may still be waiting for the lock or holding it.
func (p *pipeline) writeOutcomeUnknown(pr *pipelineRequest) {
	p.writeProblem(pr, &problem{code: raftnode.OutcomeUnknown, lease: pr.lease,
		detail: "another request with this lease is queued or holds the lock, or this request is being closed; " +
			"retry with the same lease ID"})
}

// writeState writes the transitions of a hold that is not lost.
func (p *pipeline) writeState(pr *pipelineRequest, state *locks.HoldState) {
	for {
		switch pr.hold.advance(state) {
		case holdQueued:
			p.writeEvent(pr, lockKind.waiting, state.Position, "", "")
		case holdGranted:
			p.countHeld(pr)
			pr.result.Token, pr.result.TTL = state.Token, state.TTL
			pr.result.Created = pr.result.Created || pr.hold.position > 0
			p.writeGrant(pr, state.ValidFor)
		case holdInJeopardy:
			p.writeEvent(pr, "jeopardy", 0, string(jeopardyReason(state.RenewErr)), "")
		case holdRecovered: // reported by the next keepalive response
		case holdUnchanged, holdLost:
			if state.ClaimState == lease.Holding {
				p.trackValidity(pr, state)
			}
			return
		}
	}
}

func (p *pipeline) writeLoss(pr *pipelineRequest, state *locks.HoldState) {
	switch {
	case pr.hold.notified:
		p.writeEvent(pr, "lost", 0, string(state.Lost), state.Message)
	case state.Lost == locks.WaitTimeout:
		p.writeProblem(pr, &problem{code: lease.WaitTimeout})
	case lease.Code(state.Lost) == lease.RoundDone, lease.Code(state.Lost) == lease.RoundFailed:
		p.writeProblem(pr, &problem{code: lease.Code(state.Lost)})
	default:
		p.writeProblem(pr, &problem{code: lease.LeaseEnded, reason: string(state.Lost), releaseMessage: state.Message,
			detail: "the lease was terminated before the lock was granted"})
	}
	p.closeHold(pr, holdDetached)
}

// closeHold closes a hold. A hold that was ever queued is closed in the background, because it may still be leaving
// the queue, which can take a while.
func (p *pipeline) closeHold(pr *pipelineRequest, reason holdCloseReason) {
	if pr.hold.notified && pr.hold.position == 0 {
		pr.hold.finish(reason)
	} else {
		p.closingHolds.Go(func() { pr.hold.finish(reason) })
	}
	p.untrack(pr)
}

// trackValidity records a renewed hold for the next keepalive response, and schedules a check for its next
// transition.
func (p *pipeline) trackValidity(pr *pipelineRequest, state *locks.HoldState) {
	if state.RenewErr == lease.OK {
		pr.safeDeadline = p.now + state.ValidFor
		p.renewed[pr] = struct{}{}
	}
	p.scheduleCheck(untilNextTransition(state) + time.Millisecond)
}

// scheduleCheck ensures that all holds are checked within d. The check is for holds that are not being renewed; a
// renewal triggers an update by itself.
func (p *pipeline) scheduleCheck(d time.Duration) {
	if at := time.Now().Add(d); p.checkAt.IsZero() || at.Before(p.checkAt) {
		p.checkAt = at
		p.checkTimer.Reset(d)
	}
}

func (p *pipeline) checkHolds() {
	p.checkAt = time.Time{}
	for _, pr := range p.holds {
		p.writeHold(pr)
	}
}

// takeValidities returns the remaining validity of the holds that were renewed since the previous call. Holds with
// nearly the same validity share one entry.
func (p *pipeline) takeValidities() []api.LeaseValidity {
	groups := []api.LeaseValidity{}
	byValidity := func(a, b *pipelineRequest) int { return cmp.Compare(a.safeDeadline, b.safeDeadline) }
	for _, pr := range slices.SortedFunc(maps.Keys(p.renewed), byValidity) {
		if pr.safeDeadline <= p.now {
			continue
		}
		valid := millis(pr.safeDeadline - p.now)
		if last := len(groups) - 1; last < 0 || valid > groups[last].ValidFor+validityToleranceMillis {
			groups = append(groups, api.LeaseValidity{ValidFor: valid})
		}
		last := &groups[len(groups)-1]
		last.RequestIDs = append(last.RequestIDs, pr.params.id)
	}
	clear(p.renewed)
	return groups
}

// cancel cancels a waiting request or a hold. It returns false if there is no such request.
func (p *pipeline) cancel(id uint64) bool {
	p.mu.Lock()
	pr := p.tracked[id]
	completed := pr != nil && pr.completed
	p.mu.Unlock()
	switch {
	case pr == nil:
		return false
	case pr.canceled:
	case pr.cancelWait != nil:
		pr.canceled = true
		close(pr.cancelWait)
	default:
		pr.canceled = true
		if completed && pr.hold != nil {
			p.writeHold(pr)
		}
	}
	return true
}

// cancelHold closes a hold as if its client had closed a dedicated connection.
func (p *pipeline) cancelHold(pr *pipelineRequest) {
	if pr.hold.notified {
		p.writeEvent(pr, "lost", 0, lease.Disconnected.String(), "")
	} else {
		p.writeOutcomeUnknown(pr)
	}
	p.closeHold(pr, holdCanceled)
}
