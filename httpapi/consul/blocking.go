package consul

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A Consul client learns that it has lost a lock only from a blocking GET on the key. The client does not track a
// deadline, so this sidecar does, and completes the request when the deadline arrives. The response is the key's
// state, or errUnconfirmed if there is no quorum.

// errUnconfirmed is the response to a read of a key or session that no quorum confirmed in time. It must not be
// 404, which a reader would take for a deleted key. Nor can it be 500, the only status that Consul's clients
// retry: a holder would keep working while it retries.
var errUnconfirmed = &Error{Result: lease.Result{Code: raftnode.NoQuorum}, Status: http.StatusServiceUnavailable,
	Text: "no quorum confirmed this read in time; a session that held a lock must treat it as lost"}

// keyState is the state of a key as reported to Consul clients.
type keyState struct {
	held       bool
	grant      Grant
	token      lease.Token
	grantIndex uint64             // log index of the grant
	stored     *lease.StoredValue // nil if the key has no value
	index      uint64             // ModifyIndex, the last change that a client can see; see [Index]
	expiresAt  time.Duration      // boot time at which the session expires for its client

	logIndex uint64 // last change in the replicated state; 0 if there is none
}

func (s *keyState) exists() bool { return s.held || s.stored != nil }

// matchesCAS reports whether the key still has the index that the client last saw. An index of 0 requires that the
// key does not exist, and nil always matches.
func (s *keyState) matchesCAS(cas *uint64) bool {
	return cas == nil || s.exists() && *cas == s.index || !s.exists() && *cas == 0
}

// entry returns the API representation of an existing key.
func (s *keyState) entry(key string) KeyEntry {
	e := KeyEntry{Key: key, CreateIndex: Index(s.grantIndex), ModifyIndex: s.index}
	if s.held {
		e.Session, e.LockIndex, e.Flags = s.grant.Session, uint64(s.token), s.grant.Flags
	}
	if s.stored != nil {
		e.Flags, e.CreateIndex = s.stored.Flags, Index(s.stored.CreateIndex)
		e.Value = append([]byte(nil), s.stored.Data...) // an empty value is null, as in Consul
	}
	return e
}

// keyStateOf derives a key's state from a query result. sentAt is when the query was sent, by the boot clock.
//
// A holder that uses the native API is not shown. To Consul clients, its key appears to be in its lock-delay.
func keyStateOf(in *lease.ResourceInfo, sentAt time.Duration) keyState {
	s := keyState{stored: in.Value, index: Index(in.Index), logIndex: in.Index}
	if len(in.Holders) == 0 || in.Holders[0].EndReason != lease.NotEnded {
		return s
	}
	h := &in.Holders[0]
	if grant, ok := parseGrant(h.Value); ok {
		s.held, s.grant, s.token, s.expiresAt = true, grant, h.Token, sentAt+grant.VisibleFor(h.ExpiresIn)
		s.grantIndex = h.GrantIndex
	}
	return s
}

// expire marks the session as expired for its client if expiresAt has passed. The client sees this as a change,
// although the replicated state is unchanged.
func (s *keyState) expire(now time.Duration) {
	if s.held && s.expiresAt <= now {
		s.held = false
		s.index++
	}
}

// await calls next until it returns true, the wait times out, or this sidecar shuts down. Meanwhile the request
// counts against the limit on blocking queries.
func (c *RequestContext) await(wait time.Duration, next func(deadline time.Duration) (bool, error)) error {
	ctx, done, err := c.Wait()
	if err != nil {
		return err
	}
	defer done()
	c.Request = c.Request.WithContext(ctx)
	deadline, finished := c.Boot()+wait, false
	for !finished && err == nil && c.Boot() < deadline {
		select {
		case <-c.ShutdownCh():
			return nil
		default:
			finished, err = next(deadline)
		}
	}
	return err
}

// awaitKey returns the state of a key, either immediately or once its index differs from the client's.
func (c *RequestContext) awaitKey(r *keyRequest) (keyState, error) {
	query := keyQuery(r.lock)
	s, err := c.firstKeyState(query)
	if err != nil || r.Index == 0 || r.Index != s.index {
		return s, err
	}
	err = c.await(r.Wait, func(deadline time.Duration) (bool, error) {
		s, err = c.nextKeyState(query, s, deadline)
		return r.Index != s.index, err
	})
	return s, err
}

// awaitMissingKey responds to a read of a key that can never exist, either immediately or when the wait times out.
func (c *RequestContext) awaitMissingKey(w blockingOptions) (*Response, error) {
	none := &Response{Index: 1}
	if w.Index != none.Index {
		return none, nil
	}
	return none, c.await(w.Wait, func(time.Duration) (bool, error) {
		c.sleep(w.Wait)
		return true, nil
	})
}

// sleep waits for d, or until the request is canceled, its key is revoked, or the sidecar shuts down.
func (c *RequestContext) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.ShutdownCh():
	case <-c.APIKey.Context.Done():
	case <-c.Request.Context().Done():
	}
}

// awaitSession returns a session, either immediately or once it has been invalidated. The cluster sends no
// notification for that, so this sidecar polls. Without a quorum, it returns errUnconfirmed at the time when the
// session would expire.
func (c *RequestContext) awaitSession(w blockingOptions) (sessionState, error) {
	found, err := c.findSession(c.Request.Context(), c.Session)
	if err != nil || w.Index != found.ModifyIndex {
		return found, err
	}
	err = c.await(w.Wait, func(deadline time.Duration) (bool, error) {
		now := c.Boot()
		pause := min(sessionPollInterval, deadline-now)
		if found.alive {
			pause = min(pause, found.expiresAt-now)
		}
		c.sleep(pause)
		switch {
		case c.APIKey.Context.Err() != nil:
			return true, ErrRevoked
		case c.Request.Context().Err() != nil:
			return true, c.Request.Context().Err()
		case found.alive: // an invalidated session never comes back
			ctx, cancel := c.withBootDeadline(confirmDeadline(found.expiresAt, found.EffectiveLockDelay()))
			defer cancel()
			if latest, err := c.findSession(ctx, c.Session); err == nil {
				found = latest
			} else if c.Boot() >= found.expiresAt {
				return true, errUnconfirmed
			}
		}
		return w.Index != found.ModifyIndex, nil
	})
	return found, err
}

// ErrRevoked indicates that the request's API key was removed, or its permissions changed, while the request was
// blocking.
var ErrRevoked = errors.New("the API key was revoked")

// firstKeyState reads the state of a key. It returns errUnconfirmed after keyReadTimeout.
func (c *RequestContext) firstKeyState(query lease.Query) (keyState, error) {
	ctx, cancel := c.withBootDeadline(c.Boot() + keyReadTimeout)
	defer cancel()
	s, err := c.readKey(ctx, query)
	switch {
	case err == nil:
		return s, nil
	case c.APIKey.Context.Err() != nil:
		return keyState{}, ErrRevoked
	case ctx.Err() == nil || c.Request.Context().Err() != nil:
		return keyState{}, err
	}
	return keyState{}, errUnconfirmed
}

func (c *RequestContext) readKey(ctx context.Context, query lease.Query) (keyState, error) {
	result, info, err := c.Query(ctx, query, locks.Linearizable)
	if err != nil {
		return keyState{}, err
	}
	s := keyStateOf(result.Info, info.SentAt)
	s.expire(c.Boot())
	return s, nil
}

// nextKeyState returns the state of a key after a change, at deadline, or earlier if the holder may have renewed its
// session. Without a quorum, it returns errUnconfirmed at the time when the holder's session would expire.
func (c *RequestContext) nextKeyState(query lease.Query, s keyState, deadline time.Duration) (keyState, error) {
	now := c.Boot()
	wait, readDeadline := deadline-now, deadline+keyReadTimeout
	if s.held {
		wait, readDeadline = min(wait, max((s.expiresAt-now)/2, clockPollInterval)), confirmDeadline(s.expiresAt, s.grant.LockDelay)
	}
	ctx, cancel := c.withBootDeadline(readDeadline)
	defer cancel()
	result, info, err := c.BlockingQuery(ctx, query, locks.Linearizable, s.logIndex, wait)
	switch {
	case err == nil:
		next := keyStateOf(result.Info, info.SentAt)
		next.expire(c.Boot())
		return next, nil
	case c.APIKey.Context.Err() != nil:
		return s, ErrRevoked
	case c.Request.Context().Err() != nil, !s.held && ctx.Err() == nil:
		return s, err
	}
	select {
	case <-ctx.Done():
	case <-time.After(clockPollInterval):
	}
	if !s.held || c.Boot() >= s.expiresAt {
		return s, errUnconfirmed
	}
	return s, nil
}

// confirmDeadline returns the time by which a read must confirm the state of a session that expires at expiresAt.
// Part of the lock-delay is spent on that read, so that a wait fails only if there is no quorum.
func confirmDeadline(expiresAt, delay time.Duration) time.Duration {
	return expiresAt + min(delay, confirmGrace)
}

// withBootDeadline returns a context that is canceled at the given boot clock time, or when the caller's key is
// revoked. It polls the clock, because Go's timers do not count time during which the machine is suspended.
func (c *RequestContext) withBootDeadline(deadline time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.Request.Context())
	go func() {
		defer cancel()
		ticker := time.NewTicker(clockPollInterval)
		defer ticker.Stop()
		for c.Boot() < deadline {
			select {
			case <-ticker.C:
			case <-c.APIKey.Context.Done():
				return
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}
