//go:build e2e

package raftnode

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// A member returns from a partition and needs a snapshot. The transfer takes longer than the cluster needs to produce
// the next two snapshots.
func TestInstallSnapshot_BusyCluster_MemberCatchesUp(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.fillWithLargeLocks(400, time.Hour)
		leader, lagging := tc.leader(), tc.follower()
		for _, h := range tc.hosts {
			if h != lagging {
				tc.net.LimitBandwidth(h.name, lagging.name, 250_000)
			}
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan struct{})
		defer func() { stop(); <-ended }()
		go func() {
			defer close(ended)
			leader.runLockLoad(ctx, "job", 40*time.Millisecond)
		}()
		tc.isolate(lagging)
		tc.sleep(20 * time.Second)
		tc.net.HealAll()
		took := tc.eventually(30*time.Second, "it catches up", func() bool {
			return lagging.runningNode().replica.LastCommandIndex()+50 > leader.runningNode().replica.LastCommandIndex()
		})
		t.Logf("it has caught up after %v", took)
	}, func(tc *testCluster) {
		tc.tune = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 64, 16 }
		tc.configureDeps = func(d *Deps) { d.testHooks = replica.TestHooks{} }
	})
}
