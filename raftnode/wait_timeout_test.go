package raftnode

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A client waits on a sidecar that crashes, and retries on another one with the same lease. Once the response reports
// that the lock is held by others, the lease must have left the queue, whether or not the retry waited.
func TestWaitTimeout_AfterSidecarCrash_LeavesQueue(t *testing.T) {
	for _, c := range []struct {
		wait time.Duration
		want lease.Code
	}{{2 * time.Second, lease.WaitTimeout}, {0, lease.LockHeld}} {
		t.Run(string(c.want), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				tc.mustAcquire(tc.leader(), lockCommand("a", "x", time.Hour, 1))
				first := tc.follower()
				gone := lockCommand("a", "gone", 15*time.Second, 11)
				first.acquireAsync(timeoutCtx(time.Minute), gone, 30*time.Second)
				tc.awaitQueueLength("a", 1)
				first.crash()
				gone.AcquireAttemptID = 12
				out, err := tc.leader().runningNode().Acquire(timeoutCtx(time.Minute), gone, c.wait)
				if err != nil || out.Code != c.want {
					t.Fatalf("%+v, %v", out, err)
				}
				if info := tc.lockInfo("a"); info.QueueLength != 0 {
					t.Errorf("still in the queue: %+v", info.Queue)
				}
				tc.mustRelease(tc.leader(), "a", "x")
				tc.mustAcquire(tc.leader(), lockCommand("a", "next", 15*time.Second, 1))
			})
		})
	}
}

// The checker must accept a lock_held response for which the log has wait_timeout, if the caller did not wait.
func TestChecker_AcquireWithoutWait_MatchesLog(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.leader(), lockCommand("a", "x", time.Hour, 1))
		c := &testClient{cluster: tc, history: newHistory(), name: "client"}
		first, gone := tc.follower(), lockCommand("a", "gone", 15*time.Second, 0)
		first.acquireAsync(timeoutCtx(time.Minute), gone, 30*time.Second)
		tc.awaitQueueLength("a", 1)
		first.crash()
		if got := c.sendVia(tc.leader(), tc.leader().runningNode(), gone, 0, 0); got.code() != lease.LockHeld {
			t.Fatalf("%+v, %v", got.out, got.err)
		}
		c.history.check(t, tc.appliedLog)
	})
}

// A hold that does not wait also leaves the queue.
func TestHold_WithoutWaitAfterSidecarCrash_LeavesQueue(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.leader(), lockCommand("a", "x", time.Hour, 1))
		first := tc.follower()
		if _, _, err := first.runningNode().Hold(timeoutCtx(time.Second), lockCommand("a", "gone", time.Minute, 11), -1); err != nil {
			t.Fatal(err)
		}
		tc.awaitQueueLength("a", 1)
		first.crash()
		h, out, err := tc.leader().runningNode().Hold(timeoutCtx(time.Second), lockCommand("a", "gone", time.Minute, 12), 0)
		if err != nil || h != nil || out.Code != lease.LockHeld {
			t.Fatalf("%+v, %v", out, err)
		}
		if info := tc.lockInfo("a"); info.QueueLength != 0 {
			t.Errorf("still in the queue: %+v", info.Queue)
		}
	})
}

// A client retries on another sidecar, and the first request times out. The lease is still queued, so the first
// response must not claim otherwise.
func TestWaitTimeout_LaterAttemptWaits_IsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.leader(), lockCommand("a", "x", time.Hour, 1))
		first := tc.follower().acquireAsync(timeoutCtx(time.Minute), lockCommand("a", "b", time.Minute, 1), 2*time.Second)
		tc.awaitQueueLength("a", 1)
		second := tc.leader().acquireAsync(timeoutCtx(time.Minute), lockCommand("a", "b", time.Minute, 2), 30*time.Second)
		var nodeErr *Error
		if got := <-first; !errors.As(got.err, &nodeErr) || nodeErr.Code != CodeOutcomeUnknown {
			t.Errorf("%+v, %v", got.out, got.err)
		}
		tc.awaitQueueLength("a", 1)
		tc.mustRelease(tc.leader(), "a", "x")
		tc.wantGrant(second, time.Second, "the later attempt")
	})
}

// halfClosedContext is the context of a request whose client half-closes its connection right after the command takes
// effect.
type halfClosedContext struct {
	context.Context
	closed *atomic.Bool
}

func (c halfClosedContext) Err() error {
	if c.closed.Load() {
		return context.Canceled
	}
	return c.Context.Err()
}

// A grant that is being undone must not be reported as held, because the client may still be reading.
func TestDisconnect_DuringGrant_IsNotReportedAsHeld(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		n := tc.leader().runningNode()
		for _, space := range []lease.ResourceKind{lease.KindLock, lease.KindElection} {
			closed := new(atomic.Bool)
			n.replica.Watchers.Add(replica.Watch{WatchKey: replica.WatchKey{ResourceKind: space, Name: "l"}}, func(replica.Notification) { closed.Store(true) })
			ctx := halfClosedContext{timeoutCtx(5 * time.Second), closed}
			c := lockCommand("l", "first-"+space.String(), time.Minute, 1)
			c.Kind, c.Wait = space, space == lease.KindElection
			acquire := n.Do
			if space == lease.KindLock {
				acquire = func(ctx context.Context, c lease.Command) (locks.TimedResult, error) { return n.Acquire(ctx, c, 0) }
			}
			var nodeErr *Error
			if out, err := acquire(ctx, c); !errors.As(err, &nodeErr) || nodeErr.Code != CodeOutcomeUnknown {
				t.Errorf("%v: got %v, %v; want OutcomeUnknown", space, out.State, err)
			}
			tc.sleep(time.Second)
			c = lockCommand("l", "second-"+space.String(), time.Minute, 2)
			c.Kind = space
			if second, err := n.Do(timeoutCtx(5*time.Second), c); err != nil || second.State != lease.ClaimHolding {
				t.Errorf("%v: the grant was not given back: %+v, %v", space, second, err)
			}
		}
	})
}
