package locks

import (
	"time"

	"github.com/sidelock/sidelock/lease"
)

// recordIfWaiting notes when a command was sent, in boot time, if its result shows the claim in the queue, which proves
// that it preceded the grant. Results may arrive in any order, because each of those times is safe to count from.
func (a *acquisition) recordIfWaiting(k lease.RenewalResult, sent time.Duration) {
	if k.Code == lease.OK && k.State == lease.ClaimWaiting && !k.GrantOffered {
		a.lastWaitingAt.Store(int64(sent))
		a.queuedUntil.Store(int64(sent + min(k.RemainingTTL, lease.WaiterTTL)))
		a.cutOff.reset()
	}
}

// acceptHandoff turns the result of a queued request into that of its grant. It returns false if the request has to send
// a command instead, as it does if handoff is nil.
//
// A notification can be delayed for any time, so its arrival says nothing about the lease's deadline. The TTL counts from
// a command that preceded the grant. If a renewal would already be due by that count, the handoff is not used.
func (a *acquisition) acceptHandoff(handoff *lease.Handoff, result lease.Result) (TimedResult, bool) {
	if handoff == nil || handoff.AcquireAttemptID != a.command.AcquireAttemptID {
		return TimedResult{}, false
	}
	result.State = lease.ClaimHolding
	result.Token = handoff.Token
	result.Index = handoff.Index
	result.QueuePosition = 0
	result.RemainingTTL = result.TTL
	out := a.sidecar.newTimedResult(result, time.Duration(a.lastWaitingAt.Load()))
	return out, out.ValidFor > out.TTL-out.TTL/3
}
