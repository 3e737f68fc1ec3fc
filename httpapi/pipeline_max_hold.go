package httpapi

import (
	"time"
)

// reasonMaxHoldExceeded is the reason of the "lost" event for a hold that has reached its max_hold.
const reasonMaxHoldExceeded = "max_hold_exceeded"

// parseMaxHold parses the max_hold parameter.
func (v *paramValues) parseMaxHold(s string) (msg string) {
	if v.maxHold, msg = parseDuration(s); msg == "" && v.maxHold <= 0 {
		msg = "max_hold must be positive; omit it for no limit"
	}
	return msg
}

// startMaxHoldTimer starts to enforce the max_hold of a hold whose grant has just been written. The client has a timer
// of its own, but that does not run if the process is stuck (issue 67).
//
// Each hold has its own timer, because the pipeline's jeopardy timer examines all holds whenever it fires.
func (p *pipeline) startMaxHoldTimer(pr *pipelineRequest) {
	remaining := pr.params.maxHold
	if remaining == 0 {
		return
	}
	if pr.params.pipelineOp == "resume" {
		remaining -= time.Since(pr.startTime)
	}
	pr.maxHoldTimer = time.AfterFunc(remaining, func() {
		pr.maxHoldExceeded.Store(true)
		p.enqueueChangedHold(pr)
	})
}

// closeHoldAtMaxHold notifies the client that a hold has reached its max_hold, and stops renewing it. The work may still
// be running, so the lock is left to expire.
func (p *pipeline) closeHoldAtMaxHold(pr *pipelineRequest) {
	p.writeEvent(pr, "lost", 0, reasonMaxHoldExceeded, "the sidecar has stopped renewing the lease")
	pr.hold.MarkReleased() // stops the renewals without notifying the cluster
	p.untrackWaitingOrHolding(pr)
}
