package locks

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// RenewCampaignUntilChange implements the long-polling renewal of a candidate. It renews the campaign, and then waits
// until the candidate becomes leader, the campaign is over, or wait has elapsed. It then renews the campaign
// again and returns that result. The sidecar keeps the lease alive during the wait.
//
// If the candidate is already leader, the wait is capped at a third of its TTL. A leader may act only for as
// long as its last response guarantees, so it needs the next response well before then.
//
// The deadline of ctx must be later than wait, to leave time for a Raft election. If ctx comes from
// [WithRetryableCancel], the wait also ends when this node is cut off from the cluster. A standby then gets an error.
//
// The result's NewGrants and Owner cover all renewals of the call, even if it fails.
func (s *Sidecar) RenewCampaignUntilChange(ctx context.Context, c lease.Renew,
	wait time.Duration) (TimedResult, error) {
	ctx, cutOff, stop := withCutOffTimer(ctx, wait)
	defer stop()
	first, err := s.Do(ctx, &c)
	if err != nil || first.Code != lease.OK || wait <= 0 {
		return first, err
	}
	cutOff.reset()

	p := &campaignPoll{sidecar: s, claim: c.ClaimRef, cutOff: cutOff, first: first, latest: first}
	out, err := p.run(ctx, wait)
	out.Owner, out.NewGrants = first.Owner, p.newGrants()
	return out, err
}

// campaignPoll is a call of RenewCampaignUntilChange whose first renewal has succeeded. From then on, two goroutines
// renew the lease: the renewer's, to keep it alive, and the request's own, to find out what has changed.
type campaignPoll struct {
	sidecar *Sidecar
	claim   lease.ClaimRef
	cutOff  cutOffTimer
	first   TimedResult // result of the first renewal; never modified

	latest       TimedResult   // the request's latest successful renewal; the renewer must not read it
	renewerToken atomic.Uint64 // token of the latest grant that the renewer has seen
}

// run keeps the lease alive until the claim's state changes or wait has elapsed, and returns the final renewal.
func (p *campaignPoll) run(ctx context.Context, wait time.Duration) (TimedResult, error) {
	s := p.sidecar
	tracked := newTrackedLease(lease.AttemptRef{ClaimRef: p.claim}, []string{p.claim.Name}, true, p.first.TTL,
		p.onRenewerResult, s.newRequestDescriber(p.claim, p.first))
	s.renewer.add(budget.CallerFrom(ctx), tracked)
	defer s.renewer.remove(tracked)

	if p.first.State == lease.ClaimHolding {
		wait = min(wait, p.first.TTL/3)
	}
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	watch := replica.Watch{WatchKey: watchKeyOf(p.claim), LastSeenClaimState: p.first.State}
	renewal := &lease.Renew{ClaimRef: p.claim} // the first renewal has set the value
	for {
		_, mayHaveChanged := s.awaitChange(waitCtx, watch, Linearizable, nil)
		if ctx.Err() != nil {
			return p.latestResult(ctx)
		}
		out, err := s.Do(ctx, renewal)
		if err != nil && s.timeUntilDeadline(p.latest.safeDeadline) > 0 {
			return p.latestResult(ctx) // it is still valid
		}
		if err != nil || out.Code != lease.OK {
			return out, asOutcomeUnknown(err, "lease was renewed but its current state is unknown; retry the request")
		}
		p.latest = out
		if !mayHaveChanged || out.State != p.first.State {
			return p.latestResult(ctx)
		}
	}
}

// latestResult returns the latest successful renewal, with the validity that it has left. A standby that is cut off
// from the cluster gets errCutOff instead.
func (p *campaignPoll) latestResult(ctx context.Context) (TimedResult, error) {
	out := p.latest
	if out.isQueued() && isCutOff(ctx) {
		return TimedResult{}, errCutOff
	}
	out.ValidFor = p.sidecar.timeUntilDeadline(out.safeDeadline)
	return out, nil
}

// onRenewerResult records a renewal by the renewer. It runs concurrently with the request, and even after it.
func (p *campaignPoll) onRenewerResult(r renewalResult) {
	if r.errCode != lease.OK {
		return
	}
	p.cutOff.reset()
	if r.Code == lease.OK && r.State == lease.ClaimHolding {
		p.sidecar.cfg.ElectionCache.recordLeadership(p.claim.Name, p.claim.Lease, r.Token, r.sentAt,
			computeSafeDeadline(r.RemainingTTL, p.first.TTL, r.sentAt))
		p.renewerToken.Store(uint64(r.Token))
	}
}

// newGrants returns the grant that the poll has discovered, if any. The final renewal does not show it, because an
// earlier one, or the renewer, may have been the first to see the grant.
func (p *campaignPoll) newGrants() []lease.Claim {
	token := max(p.latest.Token, lease.Token(p.renewerToken.Load()))
	if token <= p.first.Token {
		return p.first.NewGrants
	}
	return []lease.Claim{{Kind: p.claim.Kind, Name: p.claim.Name, State: lease.ClaimHolding, Token: token}}
}
