package raftnode

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// The Raft leader's disk is as slow as a cloud volume that is out of burst credits, and clients use other locks
// continuously (P4).
func TestExpiry_SlowSyncs_ExpiresSoonAfterTTL(t *testing.T) {
	for _, takes := range []time.Duration{800 * time.Millisecond, time.Second} {
		t.Run(takes.String(), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				slow, now := tc.hosts[0], time.Millisecond
				tc.makeLeaderWithSimDisk(slow, &now)
				const ttl = 30 * time.Second
				tc.mustAcquire(slow, lockCommand("l", "gone", ttl, 1))
				begin := time.Now()
				now = takes
				ctx, stop := context.WithCancel(context.Background())
				var load sync.WaitGroup
				for i := range 8 {
					load.Go(func() { slow.runLockLoad(ctx, fmt.Sprint("other", i), time.Millisecond) })
				}
				tc.sleep(ttl + 5*takes)
				stop()
				load.Wait()
				at, _ := tc.expiredAt(leaseIDFor("gone"))
				took := at.Sub(begin)
				t.Logf("a lease with TTL %v expired after %v", ttl, took)
				if took < ttl || took > ttl+time.Second+2*takes {
					t.Errorf("a lease with TTL %v expired after %v", ttl, took)
				}
			})
		})
	}
}

// runLockLoad repeatedly acquires and releases a lock until ctx is done.
func (h *testHost) runLockLoad(ctx context.Context, name string, pause time.Duration) {
	for n := 0; ctx.Err() == nil; n++ {
		who := fmt.Sprint(name, "-", n)
		h.runningNode().Acquire(timeoutCtx(5*time.Second), lockCommand(name, who, time.Minute, 1), 0)
		h.runningNode().Do(timeoutCtx(5*time.Second), lease.Command{Op: lease.OpRelease, Kind: lease.KindLock, Name: name, Lease: leaseIDFor(who)})
		time.Sleep(pause)
	}
}

// restartWithDisks stops all hosts and restarts them together on new simulated disks.
func (tc *testCluster) restartWithDisks(disk func(i int) *simDisk) {
	for i, h := range tc.hosts {
		h.stop()
		h.disk = disk(i)
	}
	var opened sync.WaitGroup
	for _, h := range tc.hosts {
		opened.Go(func() {
			if _, err := h.tryStart(); err != nil {
				tc.t.Error(err)
			}
		})
	}
	opened.Wait()
}
