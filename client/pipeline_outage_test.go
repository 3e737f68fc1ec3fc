package client

import (
	"encoding/json"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
)

// A lock that is not renewed for half of its TTL is not lost yet.
func TestLock_JeopardyOnPipeline_StaysHeldUntilDeadline(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		s.Server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var granted time.Time
			var id uint64
			servePipeline(w, r, func(call *api.PipelineRequest) any {
				switch {
				case call.Op == "hold":
					granted, id = time.Now(), call.ID
					return grantResponse(call, 20*time.Second)
				case id != 0 && time.Since(granted) > 10*time.Second:
					_ = json.NewEncoder(w).Encode(&api.PipelineEvent{ID: id, Event: "jeopardy", Reason: "no_leader"})
					id = 0
				}
				return okResponse(call)
			})
		})
		c := s.newClient()
		told := make(chan time.Duration, 1)
		l := mustHold(t, c, "nightly", LockOptions{TTL: 20 * time.Second,
			OnJeopardy: func(left time.Duration, _ string) { told <- left }})
		began := time.Now()
		select {
		case left := <-told:
			t.Logf("OnJeopardy was called after %v with %v remaining", time.Since(began), left)
			if left < 4*time.Second {
				t.Errorf("OnJeopardy reported %v remaining, want about 7s", left)
			}
		case <-time.After(15 * time.Second):
			t.Error("no call of OnJeopardy")
		}
		time.Sleep(time.Second)
		if err := l.Context().Err(); err != nil {
			t.Errorf("the lock was lost after %v, although its TTL is 20s", time.Since(began))
		}
		_ = l.Release(t.Context())
	})
}

// An API key is rotated, and the client's key file is updated a second later. The client must return to a pipeline,
// because a sidecar cannot serve a separate stream for each of thousands of locks.
func TestLock_APIKeyBrieflyRejected_ReturnsToPipeline(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		f := &grantingSidecar{t: t}
		c := f.newClient(s)
		var revoked atomic.Bool
		s.Server.Handler = untilTestDone(s, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if revoked.Load() {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusUnauthorized)
				_, _ = io.WriteString(w, `{"code":"unauthorized","title":"No valid API key","status":401}`)
				return
			}
			f.ServeHTTP(w, r)
		}))
		held := holdMany(t, c, 10, 15*time.Second)
		revoked.Store(true)
		c.breakPipeline() // the sidecar closes the pipeline of a revoked key
		time.Sleep(time.Second)
		revoked.Store(false)
		time.Sleep(30 * time.Second)
		wantAllHeld(t, held)
	})
}
