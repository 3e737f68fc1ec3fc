package httpapi_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// The client got the grant through an earlier request, and its work may be running. The cluster keeps the lock only if
// the resume is withdrawn as undelivered; see TestDisconnect_UndeliveredResume_KeepsLock in package lease.
func TestPipeline_ResumeAbandonedInFlight_IsWithdrawnAsUndelivered(t *testing.T) {
	runWithHold(t, holding, `"op":"hold"`, func(t *testing.T, f silenceFixture) {
		h, commit := newFakeHold(holding), make(chan struct{})
		f.node.hold = func(_ context.Context, c *lease.Acquire, _ time.Duration) (locks.Hold, locks.TimedResult, error) {
			<-commit
			return h, grantedResult(c), nil
		}
		f.send(`{"id":2,"op":"resume","name":"b","lease":"` + clientLeaseID + `b"}`)
		f.send(`{"id":3,"op":"abandon","request_id":2}`)
		f.wantResponse(3, 200, "found", true)
		close(commit)
		f.wantResponse(2, 504, "code", "outcome_unknown")
		if got := <-h.ended; got != "by client, delivered false, supersedes true" {
			t.Errorf("unexpected hold termination: %s", got)
		}
	})
}

// The cancellation of a remote client may arrive after that client has sent a later request through another sidecar.
func TestPipeline_RemoteClientCancels_WithdrawsOnlyOwnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHold(holding)
		api := newAPI(httpapi.Config{Node: nodeWithHold(h)}).Handler()
		c := openPipeline(t, serveHandler(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.RemoteAddr = "192.0.2.1:1234"
			api.ServeHTTP(w, r)
		}), nil))
		c.send(`{"id":1,"op":"hold","name":"a","lease":"` + clientLeaseID + `"}`)
		c.wantResponse(1, 201)
		c.send(`{"id":2,"op":"cancel","request_id":1}`)
		if got, want := receive(t, h.ended), "by client, delivered true, supersedes false"; got != want {
			t.Errorf("hold termination = %s, want %s", got, want)
		}
	})
}
