package clientconn

import (
	"context"
	"sync"
	"time"
)

// cancelWhen returns a context that is canceled once cond returns true. It calls cond at the given interval until the
// context is done. No goroutine exists between the calls, which saves a stack for each of thousands of blocked requests.
func cancelWhen(parent context.Context, interval time.Duration, cond func() bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	var mu sync.Mutex // the timer may fire before it is assigned
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(interval, func() {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil || cond() {
			cancel()
			return
		}
		timer.Reset(interval)
	})
	context.AfterFunc(ctx, func() { timer.Stop() })
	return ctx, cancel
}
