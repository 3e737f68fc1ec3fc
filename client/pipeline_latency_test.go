package client

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
)

func TestLock_SlowPipelineResponse_DeadlineCountsFromRequest(t *testing.T) {
	t.Parallel()
	const ttl, late = 10 * time.Second, 500 * time.Millisecond
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		servePipeline(w, r, func(call *api.PipelineRequest) any {
			if call.Op != "hold" {
				return okResponse(call)
			}
			<-time.After(late)
			return grantResponse(call, ttl)
		})
	}))
	defer s.Close()
	c, err := New(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	l := mustHold(t, c, "nightly", LockOptions{})
	if left := l.UntilDeadline(); left > ttl-late {
		t.Errorf("valid for %v, with a TTL of %v and a response latency of %v", left, ttl, late)
	}
	mustRelease(t, l)
}
