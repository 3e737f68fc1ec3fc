package httpapi_test

import (
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/internal/budget"
)

func TestRequest_CallerFillsRunQueue_WaitsWhileOthersAreServed(t *testing.T) {
	for caller, key := range map[budget.Caller]string{"team": greedyKey, budget.Anonymous: "unknown"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSharedSidecar(t, newFakeNode(), 0)
			busy := s.api.FillRunQueue(caller)
			done := make(chan int, 1)
			go func() { done <- s.do(key, formRequest("POST", "/v1/locks/team-a", "")).Code }()
			synctest.Wait()
			if len(done) > 0 {
				t.Errorf("the request of %s did not wait", caller)
			}
			s.wantServedAtOnce(victimKey, formRequest("POST", "/v1/locks/team-a", ""))
			busy.Release()
			<-done
		})
	}
}

type duplexRecorder struct{ *httptest.ResponseRecorder }

func (duplexRecorder) EnableFullDuplex() error { return nil }

func TestPipeline_CallerFillsRunQueue_StopsReading(t *testing.T) {
	for name, lines := range map[string]string{"many": strings.Repeat("\n", 16), "long": strings.Repeat(" ", 4<<10) + "\n"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSharedSidecar(t, newFakeNode(), 0)
			body, client := io.Pipe()
			done := make(chan struct{}, 1)
			go func() {
				r := formRequest("POST", "/v1/pipeline", "")
				r.Body = body
				s.handler.ServeHTTP(duplexRecorder{httptest.NewRecorder()}, withKey(r, greedyKey))
				done <- struct{}{}
			}()
			synctest.Wait()
			busy := s.api.FillRunQueue("team")
			_, _ = io.WriteString(client, lines)
			client.Close()
			synctest.Wait()
			if len(done) > 0 {
				t.Errorf("%s lines: the pipeline did not wait", name)
			}
			busy.Release()
			<-done
		})
	}
}

func TestRequest_YieldsOnlyAbove128Connections(t *testing.T) {
	for conns, wantWait := range map[int]bool{128: false, 129: true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSharedSidecar(t, newFakeNode(), 0)
			dial := serveHandler(t, s.handler, clientconn.NewConnLimiter(1000, slog.New(slog.DiscardHandler)))
			for range conns - 1 {
				dial()
				synctest.Wait()
			}
			defer s.api.FillRunQueue("team").Release()
			conn := dial()
			_, _ = io.WriteString(conn, rawPost("/v1/locks/team-a", "Authorization: Bearer "+greedyKey))
			_ = conn.SetReadDeadline(time.Now().Add(time.Second))
			if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) != wantWait {
				t.Errorf("%d connections: read returned %v, want a timeout: %v", conns, err, wantWait)
			}
		})
	}
}
