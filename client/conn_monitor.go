package client

import "time"

// monitor drives keepalives, reconnects and deadline checks until no hold or pipeline remains.
func (cm *connManager) monitor() {
	last, wait := cm.c.now(), time.Duration(0)
	for {
		cm.mu.Lock()
		if cm.active == nil && cm.pending == nil && len(cm.holds) == 0 {
			cm.monitoring = false
			cm.mu.Unlock()
			return
		}
		now := cm.c.now()
		elapsed := now.since(last)
		last = now
		wait = max(minBackoff, cm.tick(now, min(elapsed, wait), elapsed-wait))
		cm.mu.Unlock()
		select {
		case <-time.After(wait):
		case <-cm.wakeup:
		}
	}
}

// tick performs all work that is due and returns the time until the next tick. runTime and pauseTime are how long the
// process was running and paused since the previous tick. The caller must hold mu.
//
// The process or its machine may have been paused for longer than a TTL. The sidecar may have kept renewing the
// locks, but the client's deadlines are then out of date. So after a pause, tick waits for the response to a new
// keepalive before it checks them. It waits no longer than the pause lasted, so that a short pause does not use up
// the grace period. This is safe because the validity in a response is measured from when the request was sent, on a
// clock that keeps running during a pause.
func (cm *connManager) tick(now instant, runTime, pauseTime time.Duration) (wait time.Duration) {
	paused := pauseTime > pauseThreshold
	if paused && !cm.resyncing { // repeated pauses must not postpone the deadline check forever
		cm.resumedAt, cm.resyncing = now, cm.active != nil
		cm.resyncTimeout = min(pauseTime, maxResyncTimeout)
	}
	wait = maxTickInterval
	if cm.active != nil {
		wait = min(wait, cm.active.tick(now, runTime, paused))
	}
	cm.maybeSwitchPipeline(now)
	cm.connect()
	switch next := cm.pending; {
	case next != nil && !next.responded:
		wait = initialBackoff
		if now.since(next.keepAliveSentAt) >= initialBackoff {
			next.sendKeepAlive() // before a response, net/http detects a broken connection only on a write
		}
	case cm.active == nil:
		wait = min(wait, time.Until(cm.retryAt))
	}
	if remaining := cm.resyncTimeout - now.since(cm.resumedAt); cm.resyncing && remaining > 0 {
		return min(wait, remaining)
	}
	if cm.resyncing || now.since(cm.checkedAt) >= cm.checkInterval {
		cm.resyncing = false
		cm.checkDeadlines(now)
	}
	return min(wait, cm.checkInterval-now.since(cm.checkedAt))
}

// checkDeadlines checks the deadline of every hold. The caller must hold mu.
func (cm *connManager) checkDeadlines(now instant) {
	cm.keepAliveInterval = maxKeepAliveInterval
	nearest := maxKeepAliveInterval
	for h := range cm.holds {
		if h.phase > phaseHeld {
			continue
		}
		cm.keepAliveInterval = min(cm.keepAliveInterval, h.ttl/keepAlivesPerTTL)
		if remaining := h.checkDeadline(now); remaining > 0 {
			nearest = min(nearest, remaining)
		}
	}
	cm.checkedAt, cm.checkInterval = now, min(nearest, cm.keepAliveInterval)
	close(cm.checked)
	cm.checked = make(chan struct{})
}

// scheduleDeadlineCheck ensures that the next deadline check happens no later than remaining from now. The caller
// must hold mu.
func (cm *connManager) scheduleDeadlineCheck(remaining time.Duration, now instant) {
	if elapsed := now.since(cm.checkedAt); remaining < cm.checkInterval-elapsed {
		cm.checkInterval = elapsed + remaining
		cm.wakeup.notify()
	}
}

// awaitDeadlineCheck requests a deadline check and waits for it, for at most [maxResyncTimeout].
func (cm *connManager) awaitDeadlineCheck() {
	cm.mu.Lock()
	checked := cm.checked
	cm.checkInterval = 0
	cm.wakeup.notify()
	cm.mu.Unlock()
	select {
	case <-checked:
	case <-time.After(maxResyncTimeout):
	}
}
