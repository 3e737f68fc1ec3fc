//go:build e2e

package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Tombstones are kept for a minute of cluster time, which must pass although no lease exists.
func TestIdleCluster_FullOfTombstones_RecoversAfterOneMinute(t *testing.T) {
	for name, idle := range map[string]func(*testCluster){
		"same leader": func(tc *testCluster) { tc.sleep(lease.TombstoneTTL + 5*time.Second) },
		"new leader":  func(tc *testCluster) { tc.transferLeadership(); tc.sleep(lease.TombstoneTTL + 5*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				h := tc.hosts[0]
				tc.mustDo(lease.Command{Op: lease.OpConfigure, Settings: &lease.Settings{MaxTombstones: 3}})
				for _, who := range []string{"a", "b", "c"} {
					tc.mustAcquire(h, lockCommand("job", who, time.Hour, 1))
					tc.mustRelease(h, "job", who)
				}
				tc.eventually(time.Second, "the cluster is full", func() bool { return h.runningNode().Status().Health.State == LimitReached })
				idle(tc)
				if state := h.runningNode().Status().Health.State; state != Healthy {
					t.Errorf("health is %s", state)
				}
				last := h.runningNode().Status().LastIndex
				if tc.sleep(5 * time.Minute); h.runningNode().Status().LastIndex != last {
					t.Error("an idle cluster that retains nothing appends entries")
				}
				tc.mustAcquire(h, lockCommand("job", "d", time.Hour, 1))
			})
		})
	}
}
