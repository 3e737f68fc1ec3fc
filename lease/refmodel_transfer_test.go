package lease

import (
	"slices"
	"time"
)

func (m *refModel) nodeOf(c *Acquire) string {
	return m.sessions[slices.IndexFunc(m.sessions, func(s *modelSession) bool { return s.id == c.Session })].node
}

// clientSilence returns what the cluster knows of a client's silence once a sidecar has reported it.
func (m *refModel) clientSilence(l *modelLease, reported *time.Duration) time.Duration {
	switch {
	case reported == nil:
		return -1
	case l.silence < 0:
		return *reported
	}
	return min(*reported, l.silence+m.clock.Sub(l.renewed))
}

func (l *modelLease) lastHold() uint64 { return l.renewals[len(l.renewals)-1].hold }

// responsiveStandbys lists the standbys that a transfer may choose, in queue order.
func (m *refModel) responsiveStandbys(k resourceKey, reachable []string) []*modelClaim {
	return slices.DeleteFunc(m.claimsAt(k, false), func(p *modelClaim) bool {
		l := m.lease(p.lease)
		age := max(m.clock.Sub(l.renewed), l.silence)
		return age > 7500*time.Millisecond || age > 2*l.ttl/3 ||
			l.lastHold() != 0 && (len(p.attempts) == 0 || !slices.Contains(reachable, p.via))
	})
}

func (m *refModel) transfer(c *Transfer) Result {
	k := resourceKey{KindElection, c.Name}
	leaders := m.claimsAt(k, true)
	if len(leaders) == 0 || leaders[0].token != c.Token || leaders[0].ended != NotEnded {
		return Result{Code: StaleToken}
	}
	choices := slices.DeleteFunc(m.responsiveStandbys(k, c.ReachableNodes), func(p *modelClaim) bool {
		return c.Successor != "" && m.lease(p.lease).owner != c.Successor
	})
	if len(choices) == 0 || len(choices) > 1 && c.Successor != "" {
		return Result{Code: NoSuccessor}
	}
	choices[0].transfer = TransferPending
	l := m.lease(leaders[0].lease)
	m.revoke(l, leaders[0], ReasonTransferred, c.Message)
	return Result{Token: c.Token, ReleaseResult: ReleaseResult{MaxTimeUntilFree: l.deadline.Sub(m.clock)}}
}

// reviewSuccessor makes the first responsive standby the successor, if there is one.
func (m *refModel) reviewSuccessor(k resourceKey) {
	if choices := m.responsiveStandbys(k, allNodes); len(choices) > 0 {
		for _, p := range m.claimsAt(k, false) {
			p.transfer = NoTransfer
		}
		choices[0].transfer = TransferPending
	}
}

// limitPickup gives an elected standby 10 s to pick up its grant, unless its client was promised more. A hold promises
// nothing while it waits.
func (m *refModel) limitPickup(p *modelClaim) {
	if p.at.kind != KindElection {
		return
	}
	l := m.lease(p.lease)
	l.deadline = min(l.deadline, max(l.promisedDeadline(), m.clock.Add(10*time.Second)))
	l.renewals[len(l.renewals)-1].deadline = l.deadline
}

// promisedDeadline returns the deadline of the last renewal that was not made for a hold, or 0.
func (l *modelLease) promisedDeadline() (promised ClusterTime) {
	for _, r := range l.renewals {
		if r.hold == 0 {
			promised = r.deadline
		}
	}
	return promised
}

// confirm records a request from a client that may already know of its grant.
func (mc *modelClaim) confirm() {
	if mc.transfer == TransferPending && mc.grantReportedToAny() {
		mc.transfer = TransferConfirmed
	}
}

// applyPassOverLimits returns the waiter that is granted the resource for which head is first in the queue.
func (m *refModel) applyPassOverLimits(head *modelClaim) *modelClaim {
	oldest := m.claims[slices.IndexFunc(m.claims, func(p *modelClaim) bool { return p.at == head.at && p.token == 0 })]
	if oldest == head || head.transfer == TransferPending {
		return head
	}
	if count := oldest.passOverCount(); count.inARow == 8 || count.total == 100 {
		return oldest
	}
	oldest.passedOver = append(oldest.passedOver, oldest.stableTerms)
	return head
}

func (mc *modelClaim) passOverCount() (count passOverCount) {
	for _, stableTerms := range mc.passedOver {
		count.total++
		if stableTerms == mc.stableTerms {
			count.inARow++
		}
	}
	return count
}

// recordTerm tells the standbys if the claim that ends was a leader for at least ten minutes.
func (m *refModel) recordTerm(p *modelClaim, reason EndReason) {
	if p.at.kind != KindElection || p.token == 0 {
		return
	}
	end := m.clock
	if reason == ReasonExpired {
		end = m.lease(p.lease).renewed
	}
	if end.Sub(p.granted) >= 10*time.Minute {
		for _, standby := range m.claimsAt(p.at, false) {
			standby.stableTerms++
		}
	}
}
