package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// makeLeaderWithSimDisk makes a host the Raft leader, on a simulated disk whose background syncs take *latency.
func (tc *testCluster) makeLeaderWithSimDisk(h *testHost, latency *time.Duration) {
	h.stop()
	h.disk = newSimDisk(1)
	h.disk.syncLatency = func() time.Duration { return *latency }
	h.start()
	tc.awaitReady()
	tc.makeLeader(h)
	tc.mustAcquire(h, lockCommand("first", "first", time.Minute, 1)) // a sidecar's first command needs a second entry
	tc.mustRelease(h, "first", "first")
	tc.sleep(time.Second)
}

// Raft counts the leader's copy of an entry before it is on disk. The leader resends its commit index within 2s, and
// followers request it four times a second, so the sync in this test outlasts both.
func TestCommit_LeaderSyncsLast_WaitsForSync(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		slow, latency := tc.hosts[0], time.Millisecond
		tc.makeLeaderWithSimDisk(slow, &latency)
		tc.hosts[2].stop() // otherwise the leader would hand over
		latency = 3 * time.Second
		index, status := slow.runningNode().replica.LastCommandIndex(), slow.runningNode().Status()
		result := make(chan locks.TimedResult, 1)
		go func() {
			out, err := slow.runningNode().Acquire(timeoutCtx(10*time.Second), lockCommand("a", "holder", time.Minute, 1), 0)
			if err != nil {
				t.Error(err)
			}
			result <- out
		}()
		tc.sleep(latency - 10*time.Millisecond)
		select {
		case out := <-result:
			t.Errorf("got a response before the sync: %+v", out)
		default:
		}
		for _, h := range tc.hosts[:2] {
			if h.runningNode().replica.LastCommandIndex() != index {
				t.Errorf("%s has applied the entry before the sync", h.name)
			}
		}
		if now := slow.runningNode().Status(); now.CommitIndex != status.CommitIndex || now.AppliedIndex != status.AppliedIndex {
			t.Errorf("status advanced to committed %d, applied %d before the sync", now.CommitIndex, now.AppliedIndex)
		}
		tc.sleep(20 * time.Millisecond)
		select {
		case out := <-result:
			if out.State != lease.ClaimHolding {
				t.Errorf("%+v", out)
			}
		default:
			t.Error("no response after the sync")
		}
	})
}

// The cluster continues without the entry and accepts the node again.
func TestCommit_PowerLossBeforeSync_ReplicasConverge(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		slow, latency := tc.hosts[0], time.Millisecond
		tc.makeLeaderWithSimDisk(slow, &latency)
		latency = 2 * time.Second
		go slow.runningNode().Acquire(timeoutCtx(time.Second), lockCommand("a", "holder", time.Minute, 1), 0)
		tc.sleep(500 * time.Millisecond)
		slow.crash()
		tc.awaitReady()
		slow.disk = nil
		slow.start()
		tc.awaitReady()
		tc.mustAcquire(slow, lockCommand("b", "other", time.Minute, 1))
		tc.checkReplicasConverge()
	})
}

// Raft allows the next membership change as soon as it considers the last one committed, so the change must be synced
// first.
func TestMembershipChange_IsSyncedFirst(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader, latency := tc.hosts[0], time.Millisecond
		tc.makeLeaderWithSimDisk(leader, &latency)
		before := leader.disk.countSyncs()
		if err := leader.runningNode().RemoveMember(timeoutCtx(10*time.Second), string(tc.hosts[1].runningNode().raftID())); err != nil {
			t.Fatal(err)
		}
		if n := leader.disk.countSyncs() - before; n != 0 {
			t.Errorf("%d syncs in the background", n)
		}
		tc.mustAcquire(leader, lockCommand("a", "holder", time.Minute, 1))
		if n := leader.disk.countSyncs() - before; n != 1 {
			t.Errorf("%d syncs in the background for one command", n)
		}
	})
}

// The new Raft leader needs responses from the previous one, which is still waiting for its disk.
func TestTransfer_LeaderSyncsSlowly_NextLeaderStays(t *testing.T) {
	runCluster(t, 2, func(tc *testCluster) {
		slow, latency := tc.hosts[0], time.Millisecond
		tc.makeLeaderWithSimDisk(slow, &latency)
		latency = 3 * time.Second
		go slow.runningNode().Acquire(timeoutCtx(time.Second), lockCommand("a", "holder", time.Minute, 1), 0)
		tc.sleep(100 * time.Millisecond)
		if err := slow.runningNode().replica.Instance().Raft.LeadershipTransfer().Error(); err != nil {
			t.Fatal(err)
		}
		next := tc.hosts[1].runningNode().replica.Instance()
		tc.eventually(time.Second, "the other node leads", next.InLeaderState)
		term := next.Raft.CurrentTerm()
		tc.sleep(latency)
		if !next.InLeaderState() || next.Raft.CurrentTerm() != term {
			t.Errorf("term %d became %d", term, next.Raft.CurrentTerm())
		}
	})
}
