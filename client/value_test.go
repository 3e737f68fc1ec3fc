package client

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/test/support/fakesidecar"
)

// startSave calls Save in the background and returns a channel for its error.
func startSave(l *Lock, data string) <-chan error {
	done := make(chan error, 1)
	go func() { done <- l.Save(background, []byte(data)) }()
	return done
}

// acceptPut expects a write of data that replaces version, and responds with the version next.
func (s *fakeSidecar) acceptPut(data string, version, next int) {
	s.T.Helper()
	put := s.wantPut(data, version)
	put.Respond(200, fmt.Sprintf(`{"name":"nightly","state":"stored","version":%d}`, next))
}

func (s *fakeSidecar) wantPut(data string, version int) *fakesidecar.Request {
	s.T.Helper()
	put := s.Expect("PUT /v1/values/nightly")
	got, err := base64.StdEncoding.DecodeString(put.Form.Get("value_base64"))
	if err != nil || string(got) != data || put.Form.Get("version") != fmt.Sprint(version) || put.Form.Get("token") != "7" {
		s.T.Errorf("saved with %v, want %q in place of version %d", put.Form, data, version)
	}
	return put
}

// The first attempt may still be in flight when the next value is saved, so every write specifies the version that it
// replaces.
func TestSave_ResponseLost_DelayedDuplicateIsHarmless(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, _ := s.acquireLock(background, s.newClient(), LockOptions{})
		done := startSave(l, "row 4")
		s.wantPut("row 4", 0).Reject(412, "version_mismatch", `"version":30`)
		s.wantPut("row 4", 30).Abort()
		s.wantPut("row 4", 30).Reject(412, "version_mismatch", `"version":40`) // the first attempt was applied
		s.acceptPut("row 4", 40, 41)
		if err := <-done; err != nil {
			t.Error(err)
		}
		done = startSave(l, "row 5")
		s.acceptPut("row 5", 41, 50)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestSave_GrantLost_CancelsContext(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, _ := s.acquireLock(background, s.newClient(), LockOptions{})
		done := startSave(l, "row 4")
		s.wantPut("row 4", 0).Reject(412, "stale_token")
		if err := <-done; !errors.Is(err, ErrLost) {
			t.Errorf("saved without the lock: %v", err)
		}
		wantLost(t, l.Context(), LostError{Token: 7, Reason: reasonExpired})
		if err := <-startSave(l, "row 5"); !errors.Is(err, ErrLost) {
			t.Errorf("saved after the loss: %v", err)
		}
		if left := l.UntilDeadline(); left != 0 {
			t.Errorf("UntilDeadline is %s although the lock may have another holder", left)
		}
		s.ExpectNoRequest()
	})
}

func TestSave_GrantRevoked_ReportsReasonAndKeepsDeadline(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, _ := s.acquireLock(background, s.newClient(), LockOptions{})
		done := startSave(l, "row 4")
		s.wantPut("row 4", 0).Reject(412, "stale_token", `"reason":"force_released","message":"stuck"`)
		if err := <-done; !errors.Is(err, ErrLost) {
			t.Errorf("saved without the lock: %v", err)
		}
		wantLost(t, l.Context(), LostError{Token: 7, Reason: reasonForceReleased, Message: "stuck"})
		if l.UntilDeadline() == 0 {
			t.Error("the work has no time to stop, although the lock remains unavailable")
		}
	})
}

// The lock remains held until it is released, even if the work's context is canceled.
func TestSave_DuringShutdown_Succeeds(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ctx, stop := context.WithCancel(background)
		group := s.newClient().NewLockGroup(ctx)
		l, _ := s.acquireInGroup(group, 7)
		done := startSave(l, "row 4")
		put := s.wantPut("row 4", 0)
		stop()
		<-l.Context().Done()
		put.Respond(200, `{"name":"nightly","state":"stored","version":40}`)
		if err := <-done; err != nil {
			t.Errorf("save started before the context was canceled: got %v, want nil", err)
		}
		done = startSave(l, "row 5")
		s.acceptPut("row 5", 40, 50)
		if err := <-done; err != nil {
			t.Errorf("save started after the context was canceled: got %v, want nil", err)
		}
	})
}

func TestSave_QuotaExceeded_FailsFast(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		l, _ := s.acquireLock(background, s.newClient(), LockOptions{})
		done := startSave(l, "row 4")
		s.wantPut("row 4", 0).Reject(429, "value_quota_exceeded")
		if err := <-done; !errors.Is(err, ErrTooManyRequests) {
			t.Error(err)
		}
		s.ExpectNoRequest()
	})
}

// The first attempt may have been applied just before the lock was lost.
func TestSave_ResponseLostThenRejected_OutcomeIsUnknown(t *testing.T) {
	for code, status := range map[string]int{"stale_token": 412, "value_quota_exceeded": 429} {
		runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
			l, _ := s.acquireLock(background, s.newClient(), LockOptions{})
			done := startSave(l, "row 4")
			s.wantPut("row 4", 0).Abort()
			s.wantPut("row 4", 0).Reject(412, "version_mismatch", `"version":40`)
			s.wantPut("row 4", 40).Reject(status, code)
			if err := <-done; !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrLost) != (code == "stale_token") {
				t.Errorf("%s: %v", code, err)
			}
		})
	}
}
