package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/clienttest"
)

func wantLossReason(t *testing.T, err error, reason string) {
	t.Helper()
	if lost, ok := errors.AsType[*client.LostError](err); !ok || lost.Reason != reason {
		t.Errorf("error = %v, want a loss with reason %s", err, reason)
	}
}

func TestMaxHold_Reached_CancelsWorkButDoesNotRelease(t *testing.T) {
	for name, tc := range map[string]struct{ timeToStop, wantFreeAfter time.Duration }{
		"work stops": {3 * time.Second, 3 * time.Second},
		"work hangs": {time.Hour, 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := clienttest.New(t)
				l, err := s.Client().Lock(t.Context(), "job", client.LockOptions{MaxHold: time.Minute})
				if err != nil {
					t.Fatal(err)
				}
				granted := time.Now()
				<-l.Context().Done()
				if held := time.Since(granted); held != time.Minute || l.UntilDeadline() == 0 {
					t.Errorf("canceled after %v with %v left, want after 1m with time to stop", held, l.UntilDeadline())
				}
				wantLossReason(t, context.Cause(l.Context()), "max_hold_exceeded")
				released := make(chan error, 1)
				time.AfterFunc(tc.timeToStop, func() { released <- l.Release(context.Background()) })
				next, err := s.Client().Lock(t.Context(), "job", client.LockOptions{})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = next.Release(t.Context()) }()
				if free := time.Since(granted) - time.Minute; free != tc.wantFreeAfter {
					t.Errorf("lock was free %v after the limit, want %v", free, tc.wantFreeAfter)
				}
				wantLossReason(t, <-released, "max_hold_exceeded")
			})
		})
	}
}

func TestSidecar_SilentLeader_IsReplacedAfterTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		body, frozen := io.Pipe()
		out, done := httptest.NewRecorder(), make(chan struct{})
		go func() {
			defer close(done)
			s.ServeHTTP(out, httptest.NewRequest(http.MethodPost, "/v1/pipeline", body))
		}()
		fmt.Fprintln(frozen, `{"id":1,"op":"hold","kind":"election","name":"boss","lease":"frozen","ttl":"5s"}`)
		synctest.Wait()
		start := time.Now()
		l, err := s.Client().Campaign(t.Context(), "boss", "", client.HoldOptions{TTL: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		if waited := time.Since(start); waited != 5*time.Second {
			t.Errorf("successor waited %v, want the leader's TTL of 5s", waited)
		}
		<-time.After(time.Minute)
		if err := l.Release(t.Context()); err != nil {
			t.Errorf("a leader that sends keepalives: %v", err)
		}
		frozen.Close()
		<-done
		if !strings.Contains(out.Body.String(), `"event":"lost","reason":"client_silent"`) {
			t.Errorf("the frozen leader was sent:\n%s", out.Body)
		}
	})
}

func TestSidecar_FrozenHolder_ExpiresAfterMaxHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.New(t)
		body, frozen := io.Pipe()
		defer frozen.Close()
		go s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v1/pipeline", body))
		fmt.Fprintln(frozen, `{"id":1,"op":"hold","name":"job","lease":"frozen","ttl":"5s","max_hold":"20s"}`)
		synctest.Wait()
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		l, err := s.Client().Lock(ctx, "job", client.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Release(ctx) }()
		if waited := time.Since(start); waited != 25*time.Second {
			t.Errorf("successor waited %v, want max_hold plus the TTL", waited)
		}
	})
}
