package clusterview

import (
	"slices"
	"sync"
	"testing"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// A proxy switches to the cluster that replaced its own while it is sending hellos.
func TestIdentity_ClusterChanges_IsNeverItsOwnAncestor(t *testing.T) {
	self := Self{ClusterName: func() string { return "" }}
	var wg sync.WaitGroup
	wg.Go(func() {
		for range 100_000 {
			self.SetCluster("old", nil)
			self.SetCluster("new", []string{"old"})
		}
	})
	for range 100_000 {
		if i := self.Identity(peer.Incarnation{}); slices.Contains(i.ReplacedClusterIDs, i.ClusterID) {
			t.Errorf("cluster %s has replaced %v", i.ClusterID, i.ReplacedClusterIDs)
			break
		}
	}
	wg.Wait()
}
