package raftnode

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// acquireAndRelease appends 2n log entries and leaves nothing held, so that the cluster is idle afterward. It returns
// the last fencing token.
func (tc *testCluster) acquireAndRelease(h *testHost, n int) (last lease.Token) {
	tc.t.Helper()
	for range n {
		owner := fmt.Sprintf("w%d", time.Now().UnixNano())
		last = tc.mustAcquire(h, lockCommand("job", owner, time.Hour, 1)).Token
		tc.mustRelease(h, "job", owner)
		tc.sleep(time.Millisecond)
	}
	return last
}

// installSnapshotThen isolates a follower until it needs a snapshot, reconnects it, and calls fault
// while the follower stores its first entries after the snapshot.
func (tc *testCluster) installSnapshotThen(fault func(leader, follower *testHost)) (leader, follower *testHost, last lease.Token) {
	leader, follower = tc.leader(), tc.follower()
	tc.isolate(follower)
	tc.acquireAndRelease(leader, 40)
	tc.sleep(4 * time.Second) // time for a snapshot
	last = tc.acquireAndRelease(leader, 5)
	tc.sleep(time.Second)
	for _, h := range tc.hosts { // two installs within one millisecond of fake time would share a file name
		for _, o := range tc.otherHostNames(h) {
			tc.net.Delay(h.name, o, time.Millisecond)
		}
	}
	if tc.leader() != leader {
		tc.t.Fatal("the leader changed")
	}
	_, _, log := follower.runningNode().dataDir.RaftStores()
	var once atomic.Bool
	member := follower.runningNode().replica.Instance()
	log.OnStoreLogsStart(func() {
		if member.Raft.AppliedIndex() > 50 && once.CompareAndSwap(false, true) {
			fault(leader, follower)
		}
	})
	tc.net.HealAll()
	return leader, follower, last
}

func dropResponse(tc *testCluster) func(leader, follower *testHost) {
	return func(leader, follower *testHost) { tc.net.ResetConns(leader.name, follower.name) }
}

func (tc *testCluster) logRaftState(when string) {
	tc.t.Logf("%s:", when)
	for _, h := range tc.hosts {
		node := h.runningNode()
		if node == nil || node.replica.Instance() == nil {
			tc.t.Logf("  %s: down", h.name)
			continue
		}
		r := node.replica.Instance().Raft
		logs, _, _ := node.dataDir.RaftStores()
		first, _ := logs.FirstIndex()
		last, _ := logs.LastIndex()
		tc.t.Logf("  %s: %s, raft's last index %d, commit %d, applied %d; on disk: snapshot %s, log %d to %d", h.name,
			r.State(),
			r.LastIndex(), r.CommitIndex(), node.replica.LastCommandIndex(), r.Stats()["last_snapshot_index"], first, last)
	}
}

// The leader does not receive the response to the first entries after the snapshot, and sends them again.
func TestAfterSnapshotInstall_LostResponse_FollowerCatchesUp(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.installSnapshotThen(dropResponse(tc))
		tc.sleep(15 * time.Second)
		tc.logRaftState("15 s after one lost response")
		tc.checkReplicasConverge()
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// No connection breaks: the follower's disk needs 2.5 s, and the leader waits 2 s.
func TestAfterSnapshotInstall_SlowWrite_FollowerCatchesUp(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.installSnapshotThen(func(_, _ *testHost) { tc.sleep(2500 * time.Millisecond) })
		tc.sleep(20 * time.Second)
		tc.logRaftState("20 s after one slow write")
		tc.checkReplicasConverge()
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// Operators restart a process that does not catch up.
func TestAfterSnapshotInstall_FollowerRestarts_CatchesUp(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		_, follower, _ := tc.installSnapshotThen(dropResponse(tc))
		tc.sleep(time.Second)
		follower.crash()
		if _, err := follower.tryStart(); err != nil {
			t.Fatalf("%s does not start again: %v", follower.name, err)
		}
		tc.sleep(10 * time.Second)
		tc.logRaftState("after the restart")
		tc.checkReplicasConverge()
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// The leader fails and the follower wins the election: no acknowledged entry may be lost.
func TestAfterSnapshotInstall_FailoverToFollower_KeepsEntries(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for _, h := range tc.hosts {
			h.fatalErrs = make(chan error, 8)
		}
		leader, follower, last := tc.installSnapshotThen(dropResponse(tc))
		tc.sleep(time.Second)
		tc.isolate(leader)
		tc.sleep(200 * time.Millisecond)
		follower.runningNode().replica.Instance().Transport.StartElection()
		tc.sleep(3 * time.Second)
		tc.net.HealAll()
		tc.sleep(3 * time.Second)
		tc.logRaftState("the old leader is back")
		out, err := tc.hosts[0].runningNode().Acquire(timeoutCtx(10*time.Second), lockCommand("job", "later", time.Hour, 1), 0)
		if err != nil || out.Token <= last {
			t.Errorf("the last token was %d; now %+v, %v", last, out, err)
		}
		for _, h := range tc.hosts {
			h.crash()
		}
		for _, h := range tc.hosts {
			if _, err := h.tryStart(); err != nil {
				t.Errorf("%s does not start again: %v", h.name, err)
			}
		}
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}
