package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// These tests cover the parts of the rules in sdk/README.md that the conformance test cannot express for Go.

func TestWith_LostWhileWorkStops_ReportsLoss(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ctx, cancel := context.WithCancel(background)
		work, stream, end, done := s.startWith(ctx)
		cancel()
		<-work.Done()
		stream.SendLines(`{"event":"lost","reason":"expired"}`)
		synctest.Wait()
		end <- nil
		if err := <-done; !errors.Is(err, ErrLost) {
			t.Errorf("With returned %v, want a loss", err)
		}
	})
}

func TestLockGroup_LostWhileWorkStops_ReportsLoss(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ctx, cancel := context.WithCancel(background)
		group := s.newClient().NewLockGroup(ctx)
		a := startAcquire(func(ctx context.Context) (*Lock, error) { return group.Lock(ctx, "nightly", LockOptions{}) })
		stream := s.Expect("POST /v1/locks/nightly/hold")
		stream.SendHeld(7, 15000)
		l, _ := a.result(t)
		cancel()
		<-l.Context().Done()
		stream.SendLines(`{"event":"lost","reason":"expired"}`)
		synctest.Wait()
		if err := group.Release(background); !errors.Is(err, ErrLost) {
			t.Errorf("Release returned %v, want a loss", err)
		}
	})
}

func TestWith_RoundResultRejected_ReturnsError(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		c, done := s.newClient(), make(chan error)
		go func() {
			done <- c.With(background, "nightly", LockOptions{Round: RoundOptions{Name: "monday"}}, func(context.Context, *Lock) error { return nil })
		}()
		s.Expect("POST /v1/locks/nightly/hold").SendHeld(7, 15000)
		s.Expect("DELETE /v1/locks/nightly").Reject(403, "forbidden")
		if err := <-done; !errors.Is(err, ErrForbidden) {
			t.Errorf("With returned %v, want the error of the release", err)
		}
	})
}

func TestLock_ContextOfSameLock_WaitsOnlyAfterRelease(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		c := s.newClient()
		outer, _ := s.acquireLock(background, c, LockOptions{Limit: 2})
		ctx := context.WithoutCancel(outer.Context())
		inner, nested := s.acquireLock(ctx, c, LockOptions{Limit: 2})
		s.releaseLock(inner)
		s.releaseLock(outer)
		next, later := s.acquireLock(ctx, c, LockOptions{})
		s.releaseLock(next)
		if a, b := nested.Form.Get("wait"), later.Form.Get("wait"); a != "0s" || b != "" {
			t.Errorf("wait = %q while held and %q after the release, want 0s and none", a, b)
		}
	})
}

func TestLock_MaxHold_ResumesWithRemainingTime(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, first := s.acquireLock(background, s.newClient(), LockOptions{MaxHold: time.Minute})
		time.Sleep(5 * time.Second)
		first.Abort()
		resumed := s.NextRequest()
		if got, _ := time.ParseDuration(resumed.Form.Get("max_hold")); got.Round(time.Second) != 55*time.Second {
			t.Errorf("max_hold = %v, want 55s", got)
		}
		resumed.SendHeld(7, 15000)
		resumed.SendLines(`{"event":"lost","reason":"max_hold_exceeded"}`)
		wantLost(t, l.Context(), LostError{Token: 7, Reason: reasonMaxHoldExceeded})
		s.ExpectNoRequest()
		s.releaseLostLock(l)
	})
}

func TestLock_OversizedOptions_NameTheLimit(t *testing.T) {
	manyKeys := map[string]string{}
	for i := range lease.MaxMetadataPairs + 1 {
		manyKeys[fmt.Sprint(i)] = ""
	}
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		for limit, o := range map[int]LockOptions{
			lease.MaxOwnerLen:      {Owner: strings.Repeat("x", lease.MaxOwnerLen+1)},
			lease.MaxMetadataPairs: {Metadata: manyKeys},
			lease.MaxMetadataBytes: {Metadata: map[string]string{"k": strings.Repeat("x", lease.MaxMetadataBytes)}},
			16 << 10:               {Round: RoundOptions{Job: strings.Repeat("\x00", 3000)}},
		} {
			_, err := s.startLock(s.newClient(), o).result(t)
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), fmt.Sprint(limit)) {
				t.Errorf("error = %v, want ErrInvalid with the limit %d", err, limit)
			}
		}
	})
}

func TestWith_EnclosingLockLost_DoesNotCompleteRound(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		enclosing, lose := context.WithCancelCause(background)
		c, done := s.newClient(), make(chan error)
		go func() {
			done <- c.With(enclosing, "nightly", LockOptions{Round: RoundOptions{Name: "monday"}}, func(ctx context.Context, _ *Lock) error {
				lose(&LostError{Name: "outer", Reason: reasonExpired})
				<-ctx.Done()
				return nil
			})
		}()
		s.Expect("POST /v1/locks/nightly/hold").SendHeld(7, 15000)
		s.Expect("DELETE /v1/locks/nightly").RespondReleased()
		if err := <-done; !errors.Is(err, ErrLost) {
			t.Errorf("With returned %v, want a loss", err)
		}
	})
}
