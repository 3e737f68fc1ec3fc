package client

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"
)

// saving calls Save, whose error comes through the channel.
func saving(l *Lock, data string) <-chan error {
	done := make(chan error, 1)
	go func() { done <- l.Save(background, []byte(data)) }()
	return done
}

// stores answers a call of Save that has this data, and replaces this version.
func (s *sidecar) stores(data string, version, next int) {
	s.t.Helper()
	put := s.wantPut(data, version)
	put.answer(200, fmt.Sprintf(`{"name":"nightly","state":"stored","version":%d}`, next))
}

func (s *sidecar) wantPut(data string, version int) *call {
	s.t.Helper()
	put := s.next("PUT /v1/values/nightly")
	got, err := base64.StdEncoding.DecodeString(put.form.Get("value_base64"))
	if err != nil || string(got) != data || put.form.Get("version") != fmt.Sprint(version) || put.form.Get("token") != "7" {
		s.t.Errorf("saved with %v, want %q in place of version %d", put.form, data, version)
	}
	return put
}

// TestSave_AnswerIsLost_LateCopyUndoesNothing: the first attempt may still be on its way when the next value
// is saved. So each one names the version that it replaces.
func TestSave_AnswerIsLost_LateCopyUndoesNothing(t *testing.T) {
	in(t, func(t *testing.T, s *sidecar) {
		l, _ := s.holding(background, s.client(), LockOptions{})
		done := saving(l, "row 4")
		s.wantPut("row 4", 0).refuse(412, "value_changed", `"version":30`)
		s.wantPut("row 4", 30).abort()
		s.wantPut("row 4", 30).refuse(412, "value_changed", `"version":40`) // the first attempt was in time
		s.stores("row 4", 40, 41)
		if err := <-done; err != nil {
			t.Error(err)
		}
		done = saving(l, "row 5")
		s.stores("row 5", 41, 50)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestSave_GrantHasEnded_EndsWork(t *testing.T) {
	in(t, func(t *testing.T, s *sidecar) {
		l, _ := s.holding(background, s.client(), LockOptions{})
		done := saving(l, "row 4")
		s.wantPut("row 4", 0).refuse(412, "stale_token")
		if err := <-done; !errors.Is(err, ErrLost) {
			t.Errorf("saved without the lock: %v", err)
		}
		wantLost(t, l.Context(), LostError{Token: 7, Reason: reasonExpired})
		if err := <-saving(l, "row 5"); !errors.Is(err, ErrLost) {
			t.Errorf("saved after the loss: %v", err)
		}
		s.quiet()
	})
}

// TestSave_ProgramIsAskedToStop_Saves: the lock is held until its release.
func TestSave_ProgramIsAskedToStop_Saves(t *testing.T) {
	in(t, func(t *testing.T, s *sidecar) {
		ctx, stop := context.WithCancel(background)
		session := s.client().NewSession(ctx)
		l, _ := s.lockIn(session, 7)
		done := saving(l, "row 4")
		put := s.wantPut("row 4", 0)
		stop()
		<-l.Context().Done()
		put.answer(200, `{"name":"nightly","state":"stored","version":40}`)
		if err := <-done; err != nil {
			t.Errorf("begun before the end: %v", err)
		}
		done = saving(l, "row 5")
		s.stores("row 5", 40, 50)
		if err := <-done; err != nil {
			t.Errorf("begun after the end: %v", err)
		}
	})
}

func TestSave_NoRoom_ReturnsAtOnce(t *testing.T) {
	in(t, func(t *testing.T, s *sidecar) {
		l, _ := s.holding(background, s.client(), LockOptions{})
		done := saving(l, "row 4")
		s.wantPut("row 4", 0).refuse(429, "values_full")
		if err := <-done; !errors.Is(err, ErrTooMany) {
			t.Error(err)
		}
		s.quiet()
	})
}

// The first attempt may have been applied just before the lock was lost.
func TestSave_ResponseLostThenRejected_OutcomeIsUnknown(t *testing.T) {
	for code, status := range map[string]int{"stale_token": 412, "values_full": 429} {
		in(t, func(t *testing.T, s *sidecar) {
			l, _ := s.holding(background, s.client(), LockOptions{})
			done := saving(l, "row 4")
			s.wantPut("row 4", 0).abort()
			s.wantPut("row 4", 0).refuse(412, "value_changed", `"version":40`)
			s.wantPut("row 4", 40).refuse(status, code)
			if err := <-done; !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrLost) != (code == "stale_token") {
				t.Errorf("%s: %v", code, err)
			}
		})
	}
}
