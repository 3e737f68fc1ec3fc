package httpapi_test

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// TestPipeline_WaiterIsReleased_SaysReason checks the reason, as in a hold stream. A client enters
// the queue again after an expiry, and not after a release.
func TestPipeline_WaiterIsReleased_SaysReason(t *testing.T) {
	n, hold := newFakeNode(), newFakeHold(waiting)
	n.hold = func(_ context.Context, c lease.Command, _ time.Duration) (locks.Hold, locks.Outcome, error) {
		return hold, granted(c), nil
	}
	c := openPipeline(t, serve(t, httpapi.Config{Node: n}))
	c.send(`{"id":1,"do":"hold","name":"a","lease":"` + chosen + `"}`)
	c.wantAnswer(1, "queued")
	hold.become(func(s *locks.HoldState) { s.Standing, s.Lost = lease.Absent, "released" })
	c.wantAnswer(1, 410, "code", "lease_ended", "reason", "released")
}
