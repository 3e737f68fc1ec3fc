package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

func TestIsReplicaLagging_SlowFollower_IsTrueUntilItCatchesUp(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		follower := tc.follower()
		follower.kill()
		slow := new(slowFSM)
		slow.install(follower)
		n := follower.start()
		tc.eventually(time.Minute, "the follower is ready", func() bool { return n.Status().Ready })
		for _, perEntry := range []time.Duration{0, time.Second, 0} {
			slow.perEntry.Store(int64(perEntry))
			for range 12 {
				write := &lease.LockValueWrite{Data: "x"}
				tc.mustSubmit(tc.leader(), lease.Command{Op: lease.OpStoreLockValue, Name: "a", NewLockValue: write})
				tc.sleep(250 * time.Millisecond)
			}
			for _, h := range tc.hosts {
				if got := h.runningNode().IsReplicaLagging(); got != (h == follower && perEntry > 0) {
					t.Errorf("%s takes %v per entry, and %s reports lagging=%t", follower.name, perEntry, h.name, got)
				}
			}
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

func TestIsReplicaLagging_RestartReplaysOldEntries_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		follower := tc.follower()
		tc.acquireLocks("a", 1) // cluster time advances only while a lease exists
		follower.kill()
		tc.sleep(2 * time.Second)
		n := follower.start()
		tc.eventually(time.Minute, "the follower has caught up", func() bool {
			return n.replica.LastCommandIndex() == tc.leader().runningNode().replica.LastCommandIndex()
		})
		if n.IsReplicaLagging() {
			t.Error("the follower reports that it lags")
		}
	})
}
