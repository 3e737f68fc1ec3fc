package clienttest

import (
	"time"

	"github.com/sidelock/sidelock/api"
)

// startMaxHold starts the time limit of a claim that has just been granted or resumed.
func (p *claim) startMaxHold() {
	p.renewUntil = time.Time{}
	if limit, err := time.ParseDuration(p.req.MaxHold); err == nil {
		p.renewUntil = time.Now().Add(limit)
	}
}

// enforceMaxHold leaves a claim to expire if it has reached its max_hold. It returns the time until the claim will, or
// an hour if it has no limit left to reach.
func (p *claim) enforceMaxHold() time.Duration {
	if p.renewUntil.IsZero() || !p.expiresAt.IsZero() {
		return time.Hour
	}
	if remaining := time.Until(p.renewUntil); remaining > 0 {
		return remaining
	}
	p.send(&api.PipelineEvent{ID: p.req.ID, Event: "lost", Reason: "max_hold_exceeded"})
	p.conn = nil
	p.expiresAt = time.Now().Add(p.ttl)
	return time.Hour
}
