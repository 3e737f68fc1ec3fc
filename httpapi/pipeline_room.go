package httpapi

import (
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/raftnode"
)

// A call of a pipeline counts in up to two limits: as running until its answer is written, and as
// kept for as long as it waits for a lock or holds it.

// tooManyRunning is the detail for a new lock above MaxRunning or the Running limiter.
const tooManyRunning = "nothing happened; too many calls for new locks are under way; " +
	"await some answers before you send more"

// tooManyKept is the detail for a call above the Waiting limiter or the Held limiter.
const tooManyKept = "this sidecar, or this caller's share of it, has no room for another lock that is " +
	"waited for or held through a pipeline; nothing happened"

// enter counts a call that begins. It refuses a new lock if the pipeline has no room for it, so
// that the pipeline is still read: a renewal may follow. For other calls, enter waits until there
// is room. While the sidecar, or the caller, has too many calls, each pipeline has room for few.
func (p *pipeline) enter(l *line) (refused *problem) {
	l.kind = l.does.kind
	limit, limitNew := MaxRunning, MaxRunning
	ticket, withinLimit := p.q.api.limits.Running.Force(p.q.caller)
	if !withinLimit {
		limit, limitNew = minRunning, 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.kind == newLock && p.running[newLock] >= limitNew {
		refused = p.refuse(&problem{code: raftnode.Overloaded, detail: tooManyRunning})
		l.kind = onlyAnswer
	}
	for l.kind != newLock && p.running[l.kind] >= limit && !p.over {
		p.room.Wait()
	}
	p.running[l.kind]++
	l.ticket = ticket
	return refused
}

// leave makes room for further calls, because those of some lines do not run any more.
func (p *pipeline) leave(lines []*line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range lines {
		if l.ticket.Limiter() != nil {
			l.ticket.Release()
			p.running[l.kind]--
		}
	}
	p.room.Signal()
}

// keep adds a call that may wait in a queue, or hold a lock. It counts in a limit.
func (p *pipeline) keep(l *line, limit *admission.Limiter) *problem {
	ticket, refused := l.acquireSlot(limit, tooManyKept)
	if refused != nil {
		return p.refuse(refused)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.kept[l.v.id] != nil {
		ticket.Release()
		return invalid("id", "the call with this id still waits or holds its lock; give each call an id of its own")
	}
	p.kept[l.v.id] = l
	l.kept = ticket
	return nil
}

// countHeld counts a call that has waited as one that holds its lock.
func (p *pipeline) countHeld(l *line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if held := p.q.api.limits.Held; l.kept.Limiter() != held {
		l.kept.Release()
		l.kept, _ = held.Force(p.q.caller) // even above the limit: it has the lock
	}
}

// drop removes a call that was kept, if it still is.
func (p *pipeline) drop(l *line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.kept.Limiter() == nil {
		return
	}
	l.kept.Release()
	delete(p.kept, l.v.id)
	delete(p.renewed, l)
	if p.holds[l.v.lease] == l {
		delete(p.holds, l.v.lease)
	}
}

// refuse counts a refusal for a limit.
func (p *pipeline) refuse(refusal *problem) *problem {
	p.q.api.recorder.PipelineRefusal()
	return refusal
}
