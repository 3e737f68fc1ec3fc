package raftnode

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

func multiLockCommand(who string, attempt uint64, names ...string) lease.Command {
	c := lockCommand(names[0], who, 10*time.Second, attempt)
	c.ExtraNames = names[1:]
	return c
}

func TestMultiLock_Hold_ReleasesAllAtomically(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("b", "other", time.Hour, 1))
		hold := tc.mustOpenHold(tc.hosts[1], multiLockCommand("batch", 2, "a", "b", "c"), -1)
		next := tc.hosts[2].acquireAsync(context.Background(), lockCommand("c", "next", time.Minute, 3), time.Hour)
		tc.sleep(30 * time.Second) // longer than any waiter's lease
		if now := hold.State(); now.ClaimState != lease.ClaimWaiting {
			t.Fatalf("%+v", now)
		}
		tc.mustRelease(tc.hosts[2], "b", "other")
		first := tc.awaitHoldState(hold, lease.ClaimHolding, time.Second, "all of its locks")
		tc.transferLeadership()
		tc.sleep(30 * time.Second)
		if now := hold.State(); now.ClaimState != lease.ClaimHolding || now.Token != first.Token {
			t.Fatalf("%+v", now)
		}
		if keeps := tc.hosts[1].activeClients(); len(keeps) != 3 || keeps[2].Name != "c" || tc.hosts[1].holdCounts().Holding != 1 {
			t.Errorf("keeps %+v", keeps)
		}
		hold.Close(disconnectWhileHolding)
		tc.wantGrant(next, time.Second, "the next for one of them")
		tc.mustAcquire(tc.hosts[0], multiLockCommand("last", 4, "a", "b"))
	})
}

func TestMultiLock_WaitTimeout_LeavesAllQueues(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("b", "other", time.Hour, 1))
		out, err := tc.hosts[1].runningNode().Acquire(timeoutCtx(time.Minute), multiLockCommand("batch", 2, "a", "b"), 3*time.Second)
		if err != nil || out.Code != lease.WaitTimeout || len(out.Holders) != 1 || out.Holders[0].Owner != "other" {
			t.Fatalf("%+v %v", out, err)
		}
		ctx, hangUp := context.WithCancel(context.Background())
		gone := tc.hosts[1].acquireAsync(ctx, multiLockCommand("gone", 3, "a", "b"), time.Minute)
		tc.awaitQueueLength("a", 1)
		hangUp()
		<-gone
		tc.awaitQueueLength("a", 0)
		tc.awaitQueueLength("b", 0)
		tc.mustAcquire(tc.hosts[2], lockCommand("a", "next", time.Minute, 4))
	})
}
