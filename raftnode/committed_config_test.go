package raftnode

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// makeLeader transfers Raft leadership to the voter on h.
func (tc *testCluster) makeLeader(h *testHost) {
	tc.t.Helper()
	id := h.runningNode().raftID()
	tc.eventually(20*time.Second, h.name+" leads", func() bool {
		l := tc.leader()
		if l == nil || l == h {
			return l == h
		}
		_ = l.runningNode().replica.Instance().Raft.LeadershipTransferToServer(id, raft.ServerAddress(id)).Error()
		return false
	})
}

// writeUntilCompacted writes enough entries to trigger snapshots and log compaction, and waits for them.
func (tc *testCluster) writeUntilCompacted(from int) {
	tc.t.Helper()
	for i := range 60 {
		who := fmt.Sprintf("who%d", from+i)
		tc.mustAcquire(tc.leader(), lockCommand(who, who, time.Hour, 1))
	}
	tc.sleep(3 * time.Second)
}

// The Raft leader changes the membership only when it knows that the last configuration is committed. It must be able
// to learn that from its own snapshot, from an installed snapshot, and from a recovery.
func TestMembership_CompactedLog_ReplacesDeadVoters(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		tc.writeUntilCompacted(0)
		for _, h := range tc.hosts {
			h.crash()
		}
		for _, h := range tc.hosts {
			h.start()
		}
		tc.awaitReady()
		for _, h := range tc.hosts {
			if m := h.runningNode().replica.Instance(); m != nil {
				if _, index := m.Configuration(); index == replica.UncommittedConfigIndex {
					t.Errorf("%s, started from a snapshot, does not know that its configuration is committed", h.name)
				}
			}
		}
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		tc.writeUntilCompacted(100) // a restart brings back entries that had been compacted
		fresh, dead := tc.hostWithRole(Proxy), tc.hostWithRole(Voter)
		dead.crash()
		tc.awaitRoles(20*time.Second, 3, 0, 0)

		logs, _, _ := fresh.runningNode().dataDir.RaftStores()
		if first, err := logs.FirstIndex(); err != nil || first < 10 {
			t.Fatalf("the new member's log starts at %d (%v), so it received no snapshot", first, err)
		}
		dead.start()
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		tc.makeLeader(fresh)
		dead = tc.hostWithRole(Voter)
		dead.crash()
		tc.awaitRoles(20*time.Second, 3, 0, 0)

		survivor := tc.leader()
		tc.writeUntilCompacted(60)
		for _, h := range tc.hosts {
			h.crash()
		}
		survivor.mustRecover()
		for _, h := range tc.hosts {
			if h != survivor {
				h.dir = filepath.Join(tc.root, h.name+"-after")
			}
			h.start()
		}
		tc.awaitRoles(30*time.Second, 3, 0, 1)
	}, withThreeVoters(0), func(tc *testCluster) { tc.tune = frequentSnapshots })
}
