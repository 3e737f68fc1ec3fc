package replica

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// PauseDetector detects periods in which this process did not run because it was stopped, or its machine was
// suspended or starved of CPU. During such a pause, leases can expire and other nodes appear unreachable. All methods
// are safe for concurrent use.
type PauseDetector struct {
	boot func() time.Duration
	log  *slog.Logger

	mu         sync.Mutex
	lastCheck  time.Duration // when the process was last known to be running
	start, end time.Duration // of the last pause
}

const (
	pauseCheckInterval = time.Second
	minPause           = 2 * time.Second // shorter gaps can be caused by a busy machine
)

// NewPauseDetector returns a detector that reads the given boot clock. The caller must call Run.
func NewPauseDetector(boot func() time.Duration, log *slog.Logger) *PauseDetector {
	return &PauseDetector{boot: boot, log: log, lastCheck: boot()}
}

// Run detects pauses until ctx is done.
func (p *PauseDetector) Run(ctx context.Context) {
	ticker := time.NewTicker(pauseCheckInterval)
	defer ticker.Stop()
	for {
		p.check()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// check returns the most recent pause. The first call after a pause detects it, regardless of which goroutine makes
// the call.
func (p *PauseDetector) check() (start, end time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.boot()
	if now-p.lastCheck > pauseCheckInterval+minPause {
		p.start, p.end = p.lastCheck, now
		p.log.Warn("detected process pause", "for", (p.end - p.start).Round(time.Second), "hint",
			"the process was stopped, or its machine was suspended or overloaded; locks acquired here may have expired")
	}
	p.lastCheck = max(p.lastCheck, now)
	return p.start, p.end
}

// Explain describes the pause that kept a lease from being renewed by deadline, which is a boot clock reading. It
// returns "" if the process was running at that time.
func (p *PauseDetector) Explain(deadline time.Duration) string {
	start, end := p.check()
	if deadline <= start || deadline > end {
		return ""
	}
	return fmt.Sprintf("its sidecar was paused for %s", (end - start).Round(time.Second))
}

// SinceLastPause returns the time since the last pause, or since the system started if there was none.
func (p *PauseDetector) SinceLastPause() time.Duration {
	_, end := p.check()
	return p.boot() - end
}
