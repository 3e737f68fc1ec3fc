package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A partitioned Raft leader keeps entries that are never committed. If the cluster has compacted that part of the log
// by the time it returns, it receives a snapshot. Unless the store makes it empty the log, hashicorp/raft leaves
// those entries below the snapshot and sends them to new members when the node is leader again.
func TestInstallSnapshot_DiscardsUncommittedEntries(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.awaitReady()
		tc.mustAcquire(tc.leader(), lockCommand("before", "before", time.Hour, 1))
		old := tc.leader()
		tc.isolate(old)
		if out, err := old.runningNode().Do(timeoutCtx(100*time.Millisecond), lockCommand("never", "never", time.Hour, 1)); err == nil {
			t.Fatalf("granted without a majority: %+v", out)
		}
		stale, term := old.runningNode().replica.Instance().Raft.LastIndex(), old.runningNode().replica.Instance().Raft.CurrentTerm()
		tc.awaitNewLeader(old)
		tc.writeUntilCompacted(0)
		tc.net.HealAll()
		tc.checkReplicasConverge()

		logs, _, _ := old.runningNode().dataDir.RaftStores()
		var entry raft.Log
		if err := logs.GetLog(stale, &entry); err == nil && entry.Term == term {
			t.Errorf("entry %d of term %d, which was never committed, is in the log still", stale, term)
		}
		if first, err := logs.FirstIndex(); err != nil || first != 0 && first <= stale {
			t.Errorf("the log starts at %d (%v), but entries up to %d are stale", first, err, stale)
		}
		tc.makeLeader(old)
		tc.mustAcquire(old, lockCommand("after", "after", time.Hour, 1))
		tc.checkReplicasConverge()
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}
