package raftnode

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
)

// rebootstrapOnEmptyDisks stops all hosts and bootstraps a new cluster on empty disks. It then stops the first host
// and returns that host's old data directory.
func (tc *testCluster) rebootstrapOnEmptyDisks() (old string) {
	tc.t.Helper()
	tc.mustAcquire(tc.leader(), lockCommand("nightly", "old", time.Hour, 1))
	for _, h := range tc.hosts {
		h.stop()
	}
	old = tc.hosts[0].dir
	tc.appliedLog = newAppliedLog(tc.t) // a new log starts here
	for _, h := range tc.hosts {
		h.dir += "-new"
		h.start()
	}
	tc.awaitReady()
	tc.hosts[0].stop()
	return old
}

// The operator recovers the old disk anyway. The node must grant nothing while the other cluster is serving.
func TestRecover_OtherClusterHasLeader_DoesNotStart(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		restored := tc.hosts[0]
		restored.dir = tc.rebootstrapOnEmptyDisks()
		restored.start()
		tc.sleep(startupGracePeriod)
		restored.stop()
		if s, _ := restored.mustRecover(); s.CompetingClusterID != tc.hosts[1].runningNode().self.ClusterID() {
			t.Errorf("the operator was shown the wrong other cluster %q", s.CompetingClusterID)
		}
		restored.fatalErrs = make(chan error, 1)
		restored.start()
		select {
		case err := <-restored.fatalErrs:
			if !strings.Contains(err.Error(), "was recovered, but cluster") {
				t.Errorf("unexpected fatal error: %v", err)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("the node is still running, with health %+v", restored.runningNode().Status().Health)
		}
		restored.stop()
		for _, h := range tc.hosts[1:] {
			h.stop()
		}
		restored.fatalErrs = nil
		restored.start() // the operator has chosen this cluster
		tc.eventually(20*time.Second, "the restored node leads a single-node cluster", func() bool { return tc.leader() == restored })
		if tc.holderCount(restored, "nightly") != 1 {
			t.Error("the old lock was lost")
		}
	})
}

// A node is reinstalled and bootstraps its own cluster. It is not configured to find the others, but they look for
// it.
func TestSplitBrain_NodeBootstrapsAlone_BothReportSmallerCluster(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		lone := tc.hostWithRole(Proxy)
		lone.stop()
		tc.sleep(time.Second)
		lone.dir += "-new"
		lone.cluster = tc.newEmptyCluster() // it has a separate log
		lone.configure = func(c *Config) { c.BootstrapExpect, c.MaxVoters, c.JoinAddrs = 1, 1, nil }
		lone.start()
		for _, h := range tc.hosts {
			tc.eventually(15*time.Second, h.name+" reports the other cluster", func() bool {
				report := h.runningNode().Status().Health
				return report.State == Degraded && report.Available && len(report.Problems) == 1 &&
					strings.Contains(report.Problems[0], "Abandon the smaller cluster, which contains "+lone.name+": stop its nodes, move")
			})
		}
		isRaised := func(h *testHost) bool { return h != lone && hasAlarm(h.runningNode(), alarm.SplitBrain) }
		if !slices.ContainsFunc(tc.hosts, isRaised) {
			t.Error("no node of the larger cluster has raised the alarm")
		}
		lone.stop()
		for _, h := range tc.hosts {
			tc.eventually(30*time.Second, h.name+" forgets it", func() bool {
				return h == lone || h.runningNode().Status().Health.State == Healthy && !isRaised(h)
			})
		}
	}, withThreeVoters(0))
}
