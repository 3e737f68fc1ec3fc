package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/sidelock/sidelock/api"
)

// notStartedParams marks a release as one under which no work ran, so that its round may run again.
var notStartedParams = url.Values{"not_started": {"true"}}

// sendRelease releases a resource, retrying until ctx is done. query describes the outcome of the work, as in
// [notStartedParams].
func (c *Client) sendRelease(ctx context.Context, kind Kind, name, lease string, query url.Values) error {
	r := newRequest("release", http.MethodDelete, kind, name)
	r.lease, r.query, r.pipelineOp = lease, query, "release"
	r.timeout = releaseTimeout / 2 // leave time to try another connection if this one is dead
	err := c.do(ctx, &r, new(api.ReleaseResponse), forever)
	if !errors.Is(err, ErrUnavailable) {
		c.releaseTimedOutAt.Store(nil)
	}
	if apiErr, ok := errors.AsType[*Error](err); ok && apiErr.Code == api.CodeLeaseEnded &&
		(apiErr.Reason == reasonReleased || apiErr.Reason == reasonDisconnected) {
		return nil // already released by an earlier attempt or a closed stream
	}
	return err
}

// isFinalReleaseResult reports whether err is the cluster's definitive response to a release. After any other error
// the resource may still be held. Examples are a rejected or unreadable API key, an internal error, and a response
// from something other than a sidecar.
func isFinalReleaseResult(err error) bool {
	var apiErr *Error
	return err == nil || isFinalRejection(err) && errors.As(err, &apiErr) && apiErr.Code != "" && apiErr.Status < 500 &&
		!errors.Is(err, ErrForbidden)
}

// retryRelease retries a release until the cluster responds or ctx is done. It runs in the background and does not
// report its retries. If a sidecar keeps rejecting the request, for example because of the API key, it gives up after
// the TTL, when the lease expires anyway.
//
// The program may have reacquired the resource in the meantime. The release cannot affect the new grant, because
// every grant has its own lease.
func (c *Client) retryRelease(ctx context.Context, ttl time.Duration,
	release func(context.Context, *Client) error) {
	quiet := *c
	quiet.onRetry = nil
	start := c.now()
	for failures := 1; ctx.Err() == nil; failures++ {
		select {
		case c.releaseSem <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := release(ctx, &quiet) // blocks until a sidecar responds or ctx is done
		<-c.releaseSem
		if isFinalReleaseResult(err) || c.now().since(start) > ttl {
			return
		}
		sleep(ctx, retryBackoff(failures, err))
	}
}

// backgroundReleaseContext returns the context that bounds a background release.
func backgroundReleaseContext(ttl time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(context.Background(), maxOutageDuration+ttl, errTimeout)
}

// runRelease releases a lease and unblocks the callers of [grant.Release]. They wait for at most [releaseTimeout], or
// [maxOutageDuration] if the release carries the exit code of a round that is not lost. If there is no response by
// then, runRelease keeps retrying until ctx is done. Otherwise the resource could remain held for a TTL of hours,
// even against this program.
//
// A program that is shutting down may release thousands of locks sequentially, so only the first release waits when
// there is no Raft leader.
func (g *grant) runRelease(ctx context.Context, ttl time.Duration, release func(context.Context, *Client) error) {
	timeout := releaseTimeout
	if last := g.c.releaseTimedOutAt.Load(); g.hasExitCode() && !errors.Is(context.Cause(g.ctx), ErrLost) {
		timeout = maxOutageDuration
	} else if last != nil && g.c.now().since(*last) < releaseTimeout {
		timeout = 0
	}
	firstCtx, cancel := context.WithTimeoutCause(ctx, timeout, errTimeout)
	err := release(firstCtx, g.c)
	cancel()
	if now := g.c.now(); timeout > 0 && errors.Is(err, ErrUnavailable) {
		g.c.releaseTimedOutAt.Store(&now)
	}
	if g.releaseErr = err; g.asLostError(err) != nil {
		g.releaseErr = g.asLostError(err)
	}
	close(g.releaseDone)
	if !isFinalReleaseResult(err) {
		g.c.retryRelease(ctx, ttl, release)
	}
}

// abandon releases, in the background, whatever a failed acquire may have been granted, which would otherwise remain
// held for a TTL. Since every call may fail during an outage, at most [maxAbandoned] are handled concurrently and
// later ones are dropped: the earliest are the most likely to have reached the cluster.
func (c *Client) abandon(kind Kind, name, lease string, ttl time.Duration) {
	select {
	case c.abandonSem <- struct{}{}:
	default:
		return
	}
	defer func() { <-c.abandonSem }()
	ctx, cancel := backgroundReleaseContext(ttl)
	defer cancel()
	c.retryRelease(ctx, ttl, func(ctx context.Context, c *Client) error {
		return c.sendRelease(ctx, kind, name, lease, notStartedParams)
	})
}
