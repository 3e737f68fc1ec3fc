package httpapi_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// wantLeftToExpireAfter checks that the renewals stop after d, and that nothing releases the lock afterward.
func (f silenceFixture) wantLeftToExpireAfter(d time.Duration) {
	f.t.Helper()
	f.wantOpenFor(d - time.Second)
	select {
	case how := <-f.hold.ended:
		if how != "released" { // MarkReleased, which sends nothing to the cluster
			f.t.Fatalf("hold was closed %s", how)
		}
	case <-time.After(2 * time.Second):
		f.t.Fatalf("hold is still open after %v", d)
	}
	lost := f.nextMessage()
	if lost["event"] != "lost" || lost["reason"] != "max_hold_exceeded" {
		f.t.Errorf("got %v, want a loss with reason max_hold_exceeded", lost)
	}
	f.send(fmt.Sprintf(`{"id":9,"op":"cancel","request_id":%v}`, lost["id"]))
	f.wantResponse(9, 200, "found", false)
	f.conn.Close()
	f.wantOpenFor(time.Minute)
}

func TestPipeline_MaxHoldOfHold_CountsFromGrant(t *testing.T) {
	queued := locks.HoldState{ClaimState: lease.ClaimWaiting, QueuePosition: 1, TTL: 15 * time.Second}
	runWithHold(t, queued, `"op":"hold","max_hold":"20s"`, func(t *testing.T, f silenceFixture) {
		f.wantOpenFor(time.Minute)
		f.hold.update(func(s *locks.HoldState) { *s = holding })
		f.nextMessage()
		f.wantLeftToExpireAfter(20 * time.Second)
	})
}

func TestPipeline_MaxHoldOfResume_CountsFromRequest(t *testing.T) {
	runWithHold(t, holding, `"op":"hold"`, func(t *testing.T, f silenceFixture) {
		f.hold = newFakeHold(holding)
		f.node.hold = func(_ context.Context, c *lease.Acquire, _ time.Duration) (locks.Hold, locks.TimedResult, error) {
			<-time.After(4 * time.Second)
			return f.hold, grantedResult(c), nil
		}
		f.send(`{"id":2,"op":"resume","name":"b","max_hold":"20s","lease":"` + clientLeaseID + `b"}`)
		f.nextMessage()
		f.wantLeftToExpireAfter(16 * time.Second)
	})
}

func TestPipeline_InvalidMaxHold_IsRejected(t *testing.T) {
	runWithHold(t, holding, `"op":"hold"`, func(t *testing.T, f silenceFixture) {
		for _, limit := range []string{"0s", "-1s", "5", "off"} {
			f.send(`{"id":2,"op":"hold","name":"b","max_hold":"` + limit + `"}`)
			f.wantResponse(2, 400, "code", "invalid_request", "param", "max_hold")
		}
	})
}
