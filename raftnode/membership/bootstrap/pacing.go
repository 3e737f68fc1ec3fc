package bootstrap

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// If every node probed every other ten times a second, forty nodes would spend a core each on TLS handshakes. This file
// decides when a node runs its next round of probes. See "Pacing" in the package documentation.

const (
	// SmallUnionSize is the number of addresses up to which a node probes at full speed.
	SmallUnionSize = 8

	// probeIntervalPerAddress scales the delay between rounds in a larger union, up to MaxProbeInterval.
	probeIntervalPerAddress = ProbeInterval / SmallUnionSize

	// maxFollowDuration is the longest time for which a node probes only the pacer. It is less than AddressTTL, so that
	// no address expires between two rounds.
	maxFollowDuration = 10 * time.Second
)

// pacingState is what a node knows about the progress of the others. It is guarded by Bootstrapper.mu.
type pacingState struct {
	pacer           Status    // of the nodes in contact, the one that precedes all others; may be this node
	commitmentSince time.Time // first contact with a node that is not fresh, since the last round started; or zero
}

// record notes the status of another node.
func (p *pacingState) record(s Status) {
	if s.Phase != PhaseFresh && p.commitmentSince.IsZero() {
		p.commitmentSince = time.Now()
	}
	if s.ID == p.pacer.ID || precedes(s, p.pacer) {
		p.pacer = s
	}
}

// precedes reports whether a is a better pacer than b. The best one is on every member list.
func precedes(a, b Status) bool {
	if a.JoinOnly != b.JoinOnly {
		return b.JoinOnly
	}
	return a.ID < b.ID
}

func (s Status) hasLargeUnion() bool { return len(s.AddressUnion) > SmallUnionSize }

// probeInterval returns the delay between rounds for a node whose situation has been unchanged for the given time.
//
// The normal delay is capped at the stability window. A node that needs no peers has a very short window, and the
// cap lets it start quickly.
func (b *Bootstrapper) probeInterval(self Status, unchanged time.Duration) time.Duration {
	if unchanged > ProbeBackoffThreshold {
		return MaxProbeInterval
	}
	d := max(ProbeInterval, time.Duration(len(self.AddressUnion))*probeIntervalPerAddress)
	if self.JoinOnly { // hundreds of others may be probing the same voters
		d = max(d, unchanged/4)
	}
	return min(d, MaxProbeInterval, b.cfg.StabilityWindow)
}

// waitForNextRound blocks until the next round of probes is due. The node's situation has been unchanged for the given
// time. A new node has no address to probe before its first lookup, so a value on firstLookup ends the interval early.
func (b *Bootstrapper) waitForNextRound(ctx context.Context, unchanged time.Duration, firstLookup <-chan struct{}) {
	start := time.Now()
	if b.probedLargeUnion {
		sleep(ctx, b.probeInterval(b.Status(), unchanged))
	} else {
		select {
		case <-time.After(b.probeInterval(Status{JoinOnly: b.cfg.JoinOnly}, unchanged)):
		case <-firstLookup:
		case <-ctx.Done():
		}
		b.staggerFirstRound(ctx)
	}
	b.followPacer(ctx, start)
}

// staggerFirstRound delays a fresh node's first round in a large union by a random time. Of the nodes that start
// together, most then hear from a pacer before their turn.
func (b *Bootstrapper) staggerFirstRound(ctx context.Context) {
	if self := b.Status(); self.hasLargeUnion() && self.Phase == PhaseFresh {
		sleep(ctx, rand.N(b.probeInterval(self, 0)))
	}
}

// followPacer probes only the pacer, until this node has a reason to run a round of its own. The last round ended at
// start. It returns immediately in a small union and on the pacer itself.
func (b *Bootstrapper) followPacer(ctx context.Context, start time.Time) {
	for ctx.Err() == nil {
		b.mu.Lock()
		self := b.statusLocked()
		state := b.pacing
		// If all nodes agree and the pacer has not acted on it, this node must watch the agreement itself.
		takeOver := b.pacerOverdue && b.lastAgreement.fingerprint != ""
		b.mu.Unlock()
		if !self.hasLargeUnion() || state.pacer.ID == self.ID || takeOver {
			return
		}
		deadline := state.nextRoundAt(self, start)
		if b.pacerOverdue = !isUnexpired(deadline); b.pacerOverdue {
			return
		}
		probeCtx, cancel := context.WithDeadline(ctx, deadline)
		r := b.probe(probeCtx, state.pacer.Address, self)
		cancel()
		if r.err != nil || r.status.ID != state.pacer.ID || isAheadOf(r.status, self) {
			return
		}
		b.mu.Lock()
		b.recordPeerStatus(r.status, false)
		b.lastAgreement = addressAgreement{} // time without rounds does not count toward the stability window
		if !b.probedLargeUnion {
			b.waitReason = fmt.Sprintf("waiting for %s at %s to find or bootstrap a cluster", r.status.Name, r.status.Address)
			if r.status.AwaitsInit {
				b.waitReason = initAdvice
			}
		}
		b.mu.Unlock()
		sleep(ctx, min(b.probeInterval(self, 0), time.Until(deadline)))
	}
}

// nextRoundAt returns the latest time for the next round of a node whose last round ended at start.
func (p *pacingState) nextRoundAt(self Status, start time.Time) time.Time {
	if self.Phase != PhaseFresh {
		return start.Add(MaxProbeInterval)
	}
	latest := start.Add(maxFollowDuration)
	if at := p.commitmentSince.Add(MaxProbeInterval); !p.commitmentSince.IsZero() && at.Before(latest) {
		return at
	}
	return latest
}

// isAheadOf reports whether the pacer has a cluster that this node may join, or a promise that it may adopt.
func isAheadOf(pacer, self Status) bool {
	return pacer.ClusterID != "" || self.Promise == nil && pacer.Promise != nil && pacer.Promise.HasNode(self.ID)
}

// probeForCompletion asks the pacer of a large union whether the promised cluster has been bootstrapped. If so, it
// returns that response, which decides the round whatever the other nodes would report. Otherwise it returns nil.
func (b *Bootstrapper) probeForCompletion(ctx context.Context, self, pacer Status) map[string]probeResult {
	if !self.hasLargeUnion() || self.Promise == nil || pacer.ID == self.ID {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, b.cfg.ProbeTimeout/4) // a failed pacer must not hold up the round
	defer cancel()
	r := b.probe(ctx, pacer.Address, self)
	if r.err != nil || r.status.Phase != PhaseJoined || r.status.ClusterID != self.Promise.ClusterID() {
		return nil
	}
	return map[string]probeResult{pacer.Address: r}
}

// probeWithRetry is like probe, but in a large union it asks once more if the node is persisting a promise. That is
// cheaper than another round.
func (b *Bootstrapper) probeWithRetry(ctx context.Context, addr string, self Status) probeResult {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.ProbeTimeout)
	defer cancel()
	r := b.probe(ctx, addr, self)
	if r.err != nil || r.status.Phase != PhaseSavingPromise || !self.hasLargeUnion() {
		return r
	}
	sleep(ctx, ProbeInterval)
	if again := b.probe(ctx, addr, self); again.err == nil {
		return again
	}
	return r
}
