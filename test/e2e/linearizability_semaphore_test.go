//go:build e2e

package e2e_test

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/linearizability"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

const (
	semaphoreSuffix = "-semaphore"

	// One more client than the highest limit is enough for a queue, and keeps the check fast.
	semaphoreClientCount = 4
)

// The limits differ, so that a waiter with a low limit can block a semaphore that has room for other requests.
var semaphoreLimits = []int{1, 2, 2, 2, 3, 3}

// The short wait often times out, and the long one usually ends with a grant.
var semaphoreWaits = []time.Duration{0, 10 * time.Millisecond, 200 * time.Millisecond}

// isSemaphore reports whether clients acquire this lock with holder limits and waits.
func isSemaphore(name string) bool { return strings.HasSuffix(name, semaphoreSuffix) }

// runSemaphore acquires and releases a semaphore until ctx is done.
func (c *modelClient) runSemaphore(ctx context.Context) {
	for ctx.Err() == nil {
		name := c.log.currentName() + semaphoreSuffix
		req := linearizability.Request{
			Kind:  linearizability.Acquire,
			Lease: rand.Text(),
			TTL:   modelTTL,
			Limit: semaphoreLimits[c.rng.IntN(len(semaphoreLimits))],
			Wait:  semaphoreWaits[c.rng.IntN(len(semaphoreWaits))],
		}
		if resp, recorded := c.do(name, req); recorded && resp.Outcome() == "ok" {
			c.holdSemaphore(ctx, name, req.Lease)
		}
		sleep(ctx, time.Duration(c.rng.IntN(32))*time.Millisecond)
	}
}

// holdSemaphore keeps a grant briefly, reads who else holds or waits, and releases it. A few grants are left to expire.
func (c *modelClient) holdSemaphore(ctx context.Context, name, lease string) {
	sleep(ctx, time.Duration(c.rng.IntN(48))*time.Millisecond)
	c.do(name, linearizability.Request{Kind: linearizability.ListHolders})
	if c.rng.IntN(100) > 0 {
		c.do(name, linearizability.Request{Kind: linearizability.Release, Lease: lease})
	}
}

// parseSemaphoreResponse relies on each acquire having passed its lease ID as its owner.
func parseSemaphoreResponse(body *testcluster.Body) linearizability.Response {
	resp := linearizability.Response{Code: body.Code, Token: body.Token, QueueLength: body.QueueLength}
	for _, holder := range body.Holders {
		resp.Holders = append(resp.Holders, linearizability.Holder{Lease: holder.Owner, Token: holder.Token})
	}
	return resp
}

// markQueued records the waiters that a read has listed. A slow response alone does not prove that a request was queued.
func (l *operationLog) markQueued(waiters []api.Waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, waiter := range waiters {
		l.queued[waiter.Owner] = true
	}
}

// countSemaphoreLocked counts an operation under keys of its own, so that it adds nothing to those of exclusive locks.
func (l *operationLog) countSemaphoreLocked(req *linearizability.Request, resp *linearizability.Response) {
	key := "semaphore/" + string(req.Kind) + "/" + resp.Outcome()
	l.counts[key]++
	switch {
	case req.Kind == linearizability.Acquire && l.queued[req.Lease]:
		l.counts[key+"/queued"]++
	case resp.Code == api.CodeLockHeld && req.Limit > 1 && len(resp.Holders) >= req.Limit:
		l.counts[key+"/full"]++
	}
}
