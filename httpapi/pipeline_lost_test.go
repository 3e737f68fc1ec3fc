package httpapi_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// As in a hold stream, the reason matters: a client rejoins the queue after an expiry, but not after a release.
func TestPipeline_WaiterReleased_ReportsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, hold := newFakeNode(), newFakeHold(waiting)
		n.hold = func(_ context.Context, c *lease.Acquire, _ time.Duration) (locks.Hold, locks.TimedResult, error) {
			return hold, grantedResult(c), nil
		}
		c := openPipeline(t, serve(t, httpapi.Config{Node: n}))
		c.send(`{"id":1,"op":"hold","name":"a","lease":"` + clientLeaseID + `"}`)
		c.wantResponse(1, "queued")
		hold.update(func(s *locks.HoldState) { s.ClaimState, s.LostReason = lease.ClaimAbsent, "released" })
		c.wantResponse(1, 410, "code", "lease_ended", "reason", "released")
	})
}
