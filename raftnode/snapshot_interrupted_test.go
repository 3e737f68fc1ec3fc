package raftnode

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// A member is removed while it installs a snapshot, so raft stops before it has emptied the log.
// Later the same process becomes a member again.
func TestInstallSnapshot_MemberRemovedMidway_CanRejoin(t *testing.T) {
	var during atomic.Pointer[func()]
	runCluster(t, 3, func(tc *testCluster) {
		leader, follower := tc.leader(), tc.follower()
		id := follower.runningNode().self.ID
		tc.isolate(follower)
		tc.acquireAndRelease(leader, 40)
		tc.sleep(4 * time.Second) // time for a snapshot
		member := follower.runningNode().replica.Instance()
		remove := func() {
			go func() {
				if err := leader.runningNode().RemoveMember(timeoutCtx(10*time.Second), id); err != nil {
					t.Errorf("remove %s: %v", follower.name, err)
				}
			}()
			tc.eventually(20*time.Second, "raft stops", func() bool { return member.Raft.State() == raft.Shutdown })
		}
		during.Store(&remove)
		tc.net.HealAll()
		tc.eventually(2*time.Minute, "the node is a member again", func() bool {
			now := follower.runningNode().replica.Instance()
			return now != nil && now != member && now.Raft.LastIndex() > 0
		})
		tc.acquireAndRelease(tc.leader(), 5)
		tc.sleep(5 * time.Second)
		tc.logRaftState("after the return")
		tc.checkReplicasConverge()
	}, func(tc *testCluster) {
		tc.tune = frequentSnapshots
		tc.configureDeps = func(d *Deps) {
			restored := d.testHooks.AfterRestore
			d.testHooks.AfterRestore = func(s *lease.State) {
				restored(s)
				if f := during.Swap(nil); f != nil {
					(*f)()
				}
			}
		}
	})
}
