package client

import (
	"context"
	"errors"
	"testing"
	"time"
)

// startWith calls With in the background. It returns the function's context and a channel that makes the function
// return.
func (s *fakeSidecar) startWith(ctx context.Context) (work context.Context, stream *fakeRequest, end chan<- error, done <-chan error) {
	s.t.Helper()
	c, works, ends, returned := s.newClient(), make(chan context.Context), make(chan error), make(chan error, 1)
	go func() {
		returned <- c.With(ctx, "nightly", LockOptions{}, func(ctx context.Context, _ *Lock) error {
			works <- ctx
			return <-ends
		})
	}()
	stream = s.expect("POST /v1/locks/nightly/hold")
	stream.sendHeld(7, 15000)
	return <-works, stream, ends, returned
}

func TestWith_FunctionReturns_LockIsReleased(t *testing.T) {
	for _, want := range []error{nil, errors.New("the disk is full")} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			work, _, end, done := s.startWith(background)
			wantNotCanceled(t, work)
			end <- want
			s.expect("DELETE /v1/locks/nightly").respondReleased()
			if err := <-done; err != want {
				t.Errorf("it returned %v, want %v", err, want)
			}
		})
	}
}

func TestWith_LockLost_ReturnsBothErrors(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		work, stream, end, done := s.startWith(background)
		stream.sendLines(`{"event":"lost","reason":"expired"}`)
		wantLost(t, work, LostError{Token: 7, Reason: reasonExpired})
		end <- work.Err()
		if err := <-done; !errors.Is(err, ErrLost) || !errors.Is(err, context.Canceled) {
			t.Errorf("it returned %v", err)
		}
	})
}

func TestWith_ContextCanceled_CancelsFunctionThenReleases(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ctx, cancel := context.WithCancel(background)
		work, _, end, done := s.startWith(ctx)
		cancel()
		<-work.Done()
		s.expectNoRequest() // the function may still be running
		end <- work.Err()
		s.expect("DELETE /v1/locks/nightly").respondReleased()
		if err := <-done; !errors.Is(err, context.Canceled) || errors.Is(err, ErrLost) {
			t.Errorf("it returned %v", err)
		}
	})
}

func TestWith_Panic_LockIsReleased(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		c, done := s.newClient(), make(chan any, 1)
		go func() {
			defer func() { done <- recover() }()
			_ = c.With(background, "nightly", LockOptions{}, func(context.Context, *Lock) error { panic("a fault") })
		}()
		s.expect("POST /v1/locks/nightly/hold").sendHeld(7, 15000)
		s.expect("DELETE /v1/locks/nightly").respondReleased()
		if got := <-done; got != "a fault" {
			t.Errorf("recovered %v", got)
		}
	})
}

func TestWith_DisconnectedWhileWorkStops_ResumesHold(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ctx, cancel := context.WithCancel(background)
		stopped := make(chan struct{})
		defer close(stopped)
		c := s.newClient()
		go func() {
			_ = c.With(ctx, "nightly", LockOptions{}, func(context.Context, *Lock) error {
				<-stopped
				return nil
			})
		}()
		stream := s.expect("POST /v1/locks/nightly/hold")
		stream.sendHeld(7, 15000)
		cancel()
		time.Sleep(5 * time.Second)
		stream.abort()
		if got := s.nextRequest().op; got != "resume" {
			t.Errorf("the client sent %q, want a resume", got)
		}
		s.testDone.Store(true)
	})
}
