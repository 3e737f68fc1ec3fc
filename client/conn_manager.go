package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// connManager maintains the locks and leaderships of a [Client]. They all share one [pipeline] to the sidecar. If
// that pipeline closes or is unresponsive for too long, the manager opens another and resumes the holds on it as soon
// as it responds.
//
// Holds have no goroutines of their own. A single monitor goroutine checks all of their deadlines, and runs only
// while it is needed.
type connManager struct {
	c      *Client
	wakeup notifier // wakes the monitor goroutine

	mu         sync.Mutex
	holds      map[*hold]struct{}
	active     *pipeline // carries all new requests; nil until a pipeline responds
	pending    *pipeline // opened but not yet active
	monitoring bool      // the monitor goroutine is running

	failures     int           // consecutive pipeline failures
	retryAt      time.Time     // earliest time to open another pipeline
	unaryBackoff time.Duration // length of the latest unary fallback period
	unaryUntil   time.Time     // use unary requests until this time

	// State of the monitor goroutine.
	keepAliveInterval time.Duration // derived from the shortest TTL
	checkedAt         instant       // when the deadlines were last checked
	checkInterval     time.Duration // time from checkedAt to the next check
	resumedAt         instant       // when the process last resumed from a pause
	resyncTimeout     time.Duration // how long to wait for a response after resumedAt
	resyncing         bool          // waiting to learn whether the sidecar renewed the leases during a pause
	checked           chan struct{} // closed after the next deadline check
}

func newConnManager(c *Client) *connManager {
	return &connManager{c: c, wakeup: make(notifier, 1), holds: map[*hold]struct{}{}, checked: make(chan struct{}),
		keepAliveInterval: maxKeepAliveInterval}
}

// addHold registers h and starts acquiring its resource.
func (cm *connManager) addHold(h *hold) {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	cm.holds[h] = struct{}{}
	cm.adjustIntervals(h.ttl)
	h.sendRequest()
	cm.connect()
	if !cm.monitoring {
		cm.monitoring = true
		go cm.monitor()
	}
}

// adjustIntervals makes keepalives and deadline checks frequent enough for ttl. The caller must hold mu.
func (cm *connManager) adjustIntervals(ttl time.Duration) {
	cm.keepAliveInterval = min(cm.keepAliveInterval, ttl/keepAlivesPerTTL)
	cm.checkInterval = min(cm.checkInterval, cm.keepAliveInterval)
}

// connect opens a pipeline if there is none, or if the active one is unresponsive or due to be replaced. The caller
// must hold mu.
func (cm *connManager) connect() {
	now := time.Now()
	if cm.pending == nil && len(cm.holds) > 0 && !now.Before(cm.retryAt) &&
		(cm.active == nil || cm.isUnresponsive() || cm.active.draining && !now.Before(cm.unaryUntil)) {
		if cm.active != nil {
			cm.c.balancer.rotate(cm.active.addrs)
		}
		cm.pending = cm.openPipeline(now.Before(cm.unaryUntil))
	}
}

// isUnresponsive reports whether the active pipeline has gone without a response for so long that a lock is at risk.
// The caller must hold mu.
func (cm *connManager) isUnresponsive() bool {
	limit := min(sidecarKeepAliveInterval, maxMissedKeepAlives*cm.keepAliveInterval)
	return cm.active.unresponsiveTime > limit || cm.c.remote && cm.active.unresponsiveTime > limit/2 // fail over sooner if another sidecar may respond
}

// failOver starts moving the holds on p to another sidecar, because the current one is overloaded, draining or
// partitioned from its cluster. The more holds p carries, the longer it must have been open before they move. The
// caller must hold mu.
func (cm *connManager) failOver(p *pipeline) {
	if p == cm.active && cm.c.remote && cm.c.now().since(p.openedAt) > time.Duration(p.holdCount)*failoverDelayPerHold {
		p.draining = true
		cm.connect()
	}
}

// maybeSwitchPipeline activates the pending pipeline if it has responded. An unresponsive active pipeline first gets
// a short time to recover: when a sidecar resumes from a stall, both pipelines respond together and no lock has to
// move. The caller must hold mu.
func (cm *connManager) maybeSwitchPipeline(now instant) {
	switch next := cm.pending; {
	case next == nil || !next.responded:
	case cm.active != nil && !cm.active.draining && !cm.isUnresponsive():
		next.close()
	case cm.active == nil || cm.active.draining || now.since(next.respondedAt) >= cm.keepAliveInterval/2:
		cm.activatePipeline(next)
	}
}

// activatePipeline makes p the active pipeline and resumes all holds on it, nearest deadline first. The caller must
// hold mu.
func (cm *connManager) activatePipeline(p *pipeline) {
	old, now := cm.active, cm.c.now()
	cm.active, cm.pending = p, nil
	for _, h := range slices.SortedFunc(maps.Keys(cm.holds), func(a, b *hold) int {
		return cmp.Compare(a.resumeOrder(now), b.resumeOrder(now))
	}) {
		h.sendRequest()
	}
	if old != nil && old.holdCount == 0 {
		old.close()
	}
}

// handlePipelineClosed cleans up after p has closed with err, and reconnects if necessary.
func (cm *connManager) handlePipelineClosed(p *pipeline, err error) {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	unused := context.Cause(p.ctx) == errPipelineUnused
	p.close()
	reqs := p.requests
	p.requests, p.holdCount = map[uint64]*pipelineRequest{}, 0
	for _, req := range reqs {
		if req.hold != nil {
			req.hold.removeRequest(req)
		} else {
			req.onResponse(nil)
		}
	}
	cm.resyncing = cm.resyncing && cm.active != nil
	if errors.Is(err, errPipelineUnsupported) || errors.Is(err, ErrTooManyRequests) && (!cm.c.remote || cm.failures >= maxOverloadedSidecars) {
		cm.unaryBackoff = min(maxUnaryBackoff, max(time.Second, 2*cm.unaryBackoff))
		cm.unaryUntil, cm.retryAt = time.Now().Add(cm.unaryBackoff), time.Time{}
	} else if !unused {
		cm.scheduleReconnect(p, err)
	}
	cm.maybeSwitchPipeline(cm.c.now())
	cm.connect()
	cm.wakeup.notify()
}

// scheduleReconnect notifies the holds that p has failed and sets the time of the next connection attempt. The caller
// must hold mu.
func (cm *connManager) scheduleReconnect(p *pipeline, err error) {
	cm.c.balancer.rotate(p.addrs)
	limit, reported := forever, cm.active != nil
	for h := range cm.holds {
		if cm.active == nil && (h.phase == phaseWaiting || !reported && h.phase == phaseHeld) {
			if holdErr := h.pipelineError(err); h.handleFailure(holdErr) && !reported {
				reported = true
				cm.c.reportRetry(holdErr)
			}
		}
		limit = min(limit, h.backoffLimit(p.responded))
	}
	if cm.failures++; p.responded && cm.c.now().since(p.openedAt) >= minStablePipelineAge {
		cm.failures, limit = 0, 0
	}
	cm.retryAt = time.Now().Add(min(limit, retryBackoff(max(1, cm.failures), err)))
}

// dispatch routes a message to the request that it belongs to.
func (cm *connManager) dispatch(p *pipeline, msg *pipelineMessage) {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	req := p.requests[msg.ID]
	if req == nil {
		return
	}
	if msg.sentAt.mono.IsZero() {
		msg.sentAt = req.sentAt
	}
	p.releaseSlot(req)
	h := req.hold
	if h == nil {
		p.removeRequest(req)
		req.onResponse(msg)
		return
	}
	if msg.Status >= 400 || msg.Event == "lost" {
		h.removeRequest(req)
		p.removeRequest(req)
	}
	h.handleMessage(req, msg)
}

// handleKeepAlive extends the deadlines of the holds on p from the response to [pipeline.sendKeepAlive]. The caller
// must hold mu.
func (cm *connManager) handleKeepAlive(p *pipeline, msg *pipelineMessage) {
	if msg == nil {
		return
	}
	p.pendingKeepAlives--
	p.unresponsiveTime = 0
	for _, valid := range msg.Holds {
		for _, id := range valid.RequestIDs {
			if req := p.requests[id]; req != nil && req.granted {
				req.hold.confirmUntil(deadline{msg.sentAt, min(valid.ValidFor.Duration(), req.hold.ttl)})
			}
		}
	}
	if !p.responded {
		p.responded, p.respondedAt, p.addrs = true, cm.c.now(), cm.c.balancer.addrs.Load()
		cm.maybeSwitchPipeline(p.respondedAt)
	}
	if msg.Draining {
		cm.failOver(p)
	}
	if cm.resyncing && p == cm.active && msg.sentAt.since(cm.resumedAt) >= 0 && !msg.sentAt.mono.Before(cm.resumedAt.mono) {
		cm.resyncing, cm.checkInterval = false, 0
		cm.wakeup.notify()
	}
}

// notifier is a wakeup channel that coalesces notifications until one is received.
type notifier chan struct{}

func (n notifier) notify() {
	select {
	case n <- struct{}{}:
	default:
	}
}

// usablePipeline returns the pipeline to use for a request with a single response, or nil if the request must be sent
// on its own.
func (cm *connManager) usablePipeline() *pipeline {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	if p := cm.active; p != nil && !p.unary && p.unresponsiveTime == 0 {
		return p
	}
	return nil
}

// close closes the pipelines. It returns an error if any hold remains.
func (cm *connManager) close() error {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	for h := range cm.holds {
		return fmt.Errorf("sidelock: close: %s %s is still in use: release it first", h.kind, h.name)
	}
	for _, p := range []*pipeline{cm.active, cm.pending} {
		if p != nil && p.holdCount == 0 { // otherwise a release is in progress
			p.close()
		}
	}
	return nil
}

// pipelineError converts the error that closed a pipeline into an error for this hold.
func (h *hold) pipelineError(err error) error {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		own := *apiErr
		own.op = h.opName()
		return &own
	}
	if !isDialError(err) && !isConfigError(err) {
		err = fmt.Errorf("stream interrupted: %w", err)
	}
	return &unreachableError{h.opName(), err}
}
