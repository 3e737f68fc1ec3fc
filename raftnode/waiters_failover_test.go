package raftnode

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// commandsAfter returns the commands of all entries after the given index, in no particular order.
func (l *appliedLog) commandsAfter(index uint64) (commands []lease.Command) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, applied := range l.entries {
		if i <= index {
			continue
		}
		entry, err := lease.DecodeEntry(applied.data)
		if err != nil {
			l.t.Fatal(err)
		}
		commands = append(commands, entry.Commands...)
	}
	return commands
}

// Each node has waiting requests, waiting holds and long-polling standbys (issue 68).
func TestWaiters_Failover_SendOnlyBatchedRenewals(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const waiters = 30 // of each kind
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		old := tc.leader()
		tc.mustAcquire(old, lockCommand("l", "holder", time.Hour, 1))
		tc.mustAcquire(old, candidateCommand("e", "leader", time.Hour, 1))
		first := old.acquireAsync(ctx, lockCommand("l", "first", time.Minute, 1), time.Hour)
		tc.awaitQueueLength("l", 1)
		for i := range waiters {
			h := tc.hosts[i%len(tc.hosts)]
			h.acquireAsync(ctx, lockCommand("l", fmt.Sprint("request", i), time.Minute, 1), time.Hour)
			hold, _, err := h.runningNode().Hold(ctx, lockCommand("l", fmt.Sprint("hold", i), time.Minute, 1), time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			defer hold.Close(locks.CloseOptions{Release: true})
			standby := candidateCommand("e", fmt.Sprint("standby", i), time.Minute, 1)
			standby.Wait = true
			tc.mustSubmit(h, standby)
			poll := lease.Command{Op: lease.OpRenew, Kind: standby.Kind, Name: standby.Name, Lease: standby.Lease}
			go h.runningNode().RenewCampaignUntilChange(ctx, poll, time.Hour)
		}
		tc.sleep(time.Second)

		before := old.runningNode().AppliedIndex()
		start := time.Now()
		tc.isolate(old)
		tc.awaitNewLeader(old)
		tc.net.HealAll()
		tc.awaitReady()
		tc.sleep(2 * time.Second)
		intervals := 1 + int(time.Since(start)/(lease.WaiterTTL/3))
		limit := 2 * len(tc.hosts) * intervals // the leases of a node may be due in two batches
		if n := len(tc.appliedLog.commandsAfter(before)); n > limit {
			t.Errorf("a failover with %d waiters took %d commands, want at most %d", 3*waiters+1, n, limit)
		}
		tc.mustRelease(old, "l", "holder")
		tc.wantGrant(first, time.Second, "the first waiter")
	})
}
