package raftnode

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// useLock waits for a lock, keeps it for the given time, and releases it.
func (tc *testCluster) useLock(h *testHost, c lease.Command, asHold bool, d time.Duration) {
	ctx := timeoutCtx(time.Minute)
	if asHold {
		hold, _, err := h.runningNode().Hold(ctx, c, time.Minute)
		if err != nil {
			tc.t.Error(err)
			return
		}
		defer hold.MarkReleased()
		for hold.State().ClaimState == lease.ClaimWaiting {
			<-hold.Changed()
		}
	} else if out, err := h.runningNode().Acquire(ctx, c, time.Minute); err != nil || out.State != lease.ClaimHolding {
		tc.t.Errorf("%+v %v", out, err)
		return
	}
	time.Sleep(d)
	tc.mustRelease(h, c.Name, c.Owner)
}

// Requests and holds wait on every node, and each passes the lock on with its release alone (issue 68).
func TestHandoff_QueuedWaiters_TakeOneEntryEach(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const waiters = 12
		l := tc.leader()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		var clients sync.WaitGroup
		for i := range waiters {
			c := lockCommand("l", fmt.Sprint("waiter", i), time.Minute, 1)
			clients.Go(func() { tc.useLock(tc.hosts[i%3], c, i%2 == 0, time.Millisecond) })
		}
		tc.sleep(50 * time.Millisecond)
		before := l.runningNode().AppliedIndex()
		tc.mustRelease(l, "l", "holder")
		clients.Wait()
		entries := l.runningNode().AppliedIndex() - before
		if commands := len(tc.appliedLog.commandsAfter(before)); entries != waiters+1 || commands != waiters+1 {
			t.Errorf("%d releases took %d entries and %d commands", waiters+1, entries, commands)
		}
	})
}

func TestHandoff_SidecarHasJustCrashed_BlocksForTTL(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		f.acquireAsync(timeoutCtx(time.Minute), lockCommand("l", "waiter", time.Minute, 2), time.Hour)
		tc.awaitQueueLength("l", 1)
		f.crash()
		tc.mustRelease(l, "l", "holder")
		q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l"}
		got, _, err := l.runningNode().Query(timeoutCtx(time.Second), q, locks.Linearizable)
		if err != nil || got.Resource.Holders[0].ExpiresIn.Round(time.Second) != time.Minute {
			t.Errorf("got %+v, %v; want a grant for one minute", got.Resource, err)
		}
	})
}

// The next acquire of the former holder shares an entry with the release of the new one.
func TestHandoff_ClientsQueueAgain_TakeOneEntryEach(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const clients, turns = 6, 20
		l := tc.leader().runningNode()
		before := l.AppliedIndex()
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for turn := range turns {
					c := lockCommand("l", fmt.Sprintf("c%d-%d", i, turn), time.Minute, 1)
					tc.useLock(tc.hosts[i%3], c, i%2 == 0, 500*time.Microsecond)
				}
			})
		}
		all.Wait()
		const limit = clients*turns + 3*clients // for opening the sessions and filling the queue
		if entries := l.AppliedIndex() - before; entries > limit {
			t.Errorf("%d grants took %d entries, want at most %d", clients*turns, entries, limit)
		}
	})
}

func TestHandoff_FollowedByUnrelatedAcquire_DoesNotDelayIt(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		l := tc.leader()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		for _, who := range []string{"first", "second"} {
			c := lockCommand("l", who, time.Minute, 1)
			c.Wait = true
			tc.mustSubmit(l, c)
		}
		tc.mustRelease(l, "l", "holder")
		unrelated := l.acquireAsync(timeoutCtx(time.Minute), lockCommand("m", "other", time.Minute, 1), time.Second)
		tc.wantGrant(unrelated, time.Millisecond, "the unrelated acquire")
	})
}
