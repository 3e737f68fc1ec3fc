package httpapi_test

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// The client got the grant through an earlier request, and its work may be running. The cluster keeps the lock only if
// the resume is withdrawn as undelivered; see TestDisconnect_UndeliveredResume_KeepsLock in package lease.
func TestPipeline_ResumeAbandonedInFlight_IsWithdrawnAsUndelivered(t *testing.T) {
	runWithHold(t, holding, `"op":"hold"`, func(t *testing.T, f silenceFixture) {
		h, commit := newFakeHold(holding), make(chan struct{})
		f.node.hold = func(_ context.Context, c lease.Command, _ time.Duration) (locks.Hold, locks.TimedResult, error) {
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
