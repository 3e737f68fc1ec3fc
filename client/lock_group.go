package client

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// LockGroup is a set of locks that are canceled together. It is for work that acquires locks one at a time and depends
// on all of them: if one is lost, the contexts of all are canceled. It is safe for concurrent use by multiple
// goroutines.
//
// If the locks are known in advance, use [Client.LockAll], which unlike a session cannot deadlock.
type LockGroup struct {
	c      *Client
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu    sync.Mutex
	locks []*Lock // may include released locks
}

// NewLockGroup returns an empty session. The contexts of the session and its locks are canceled when ctx is done.
// NewLockGroup does not contact the sidecar. Always call [LockGroup.Release]; until then, ctx keeps the session from
// being garbage collected.
func (c *Client) NewLockGroup(ctx context.Context) *LockGroup {
	s := &LockGroup{c: c}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	return s
}

// Lock is like [Client.Lock], but the lock's context is also canceled with the session's. ctx bounds only the wait,
// which is also interrupted if the session is canceled.
func (s *LockGroup) Lock(ctx context.Context, name string, o LockOptions) (*Lock, error) {
	return s.lock(ctx, name, o, false)
}

// TryLock is like [LockGroup.Lock] but does not wait. If the lock is held, even by this session, it returns [ErrHeld]
// immediately.
func (s *LockGroup) TryLock(ctx context.Context, name string, o LockOptions) (*Lock, error) {
	return s.lock(ctx, name, o, true)
}

func (s *LockGroup) lock(ctx context.Context, name string, o LockOptions, noWait bool) (*Lock, error) {
	ctx, cancel := mergeCancel(ctx, s.ctx)
	defer cancel()
	l, err := s.c.lock(ctx, name, o, noWait)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.locks = append(slices.DeleteFunc(s.locks, isReleased), l)
	s.mu.Unlock()
	l.cancelWhenDone(s.ctx)
	context.AfterFunc(l.ctx, func() { s.cancelIfLost(l) })
	if s.ctx.Err() != nil { // Release may have missed this lock
		_ = l.ReleaseNotStarted(ctx)
		return nil, contextError(s.ctx, "acquire lock "+name, nil)
	}
	return l, nil
}

// cancelIfLost cancels the session if l has been lost.
func (s *LockGroup) cancelIfLost(l *Lock) {
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLost) {
		s.cancel(cause)
	}
}

// heldLocks returns the locks that have not been released.
func (s *LockGroup) heldLocks() []*Lock {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.locks), isReleased)
}

func isReleased(l *Lock) bool { return l.releaseParams.Load() != nil }

// Context returns the context for work that depends on all of the session's locks. It is canceled when the context
// passed to [Client.NewLockGroup] is done, when Release is called (cause [ErrReleased]), or when any of the locks is
// lost (cause [*LostError]). As with [Lock.Context], its Err method is never late.
func (s *LockGroup) Context() context.Context { return sessionContext{s.ctx, s} }

type sessionContext struct {
	context.Context
	s *LockGroup
}

func (sc sessionContext) Err() error {
	for _, l := range sc.s.heldLocks() {
		if l.Context().Err() != nil {
			sc.s.cancelIfLost(l)
		}
	}
	return sc.Context.Err()
}

// Release releases all of the session's locks. It treats ctx and reports errors as [Lock.Release] does.
func (s *LockGroup) Release(ctx context.Context) error {
	_ = s.Context().Err() // detect a missed deadline
	s.cancel(ErrReleased)
	locks := s.heldLocks()
	errs := make(chan error, len(locks))
	for _, l := range locks {
		go func() { errs <- l.Release(ctx) }()
	}
	var result error
	for range locks {
		if err := <-errs; result == nil || errors.Is(err, ErrLost) {
			result = err
		}
	}
	return result
}
