package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// joinClusterWithoutQuorum starts one member of a cluster that has lost its quorum, and a new node that requests to
// join it. It returns the new node's host and the host whose directory the operator can recover.
func (tc *testCluster) joinClusterWithoutQuorum(configureDeps func(*Deps)) (fresh, survivor *testHost) {
	tc.t.Helper()
	survivor, _ = tc.loseQuorum()
	for _, h := range tc.hosts {
		if h != survivor {
			h.fatalErrs = make(chan error, 1)
			h.start()
			break
		}
	}
	tc.configureDeps = configureDeps
	fresh = tc.joinNode("n4", nil)
	tc.eventually(5*time.Second, "the new sidecar discovers the cluster", func() bool { return fresh.runningNode().self.ClusterID() != "" })
	return fresh, survivor
}

func TestJoin_ClusterReplacedDuringJoin_JoinsNewCluster(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		fresh, survivor := tc.joinClusterWithoutQuorum(nil)
		_, done := survivor.mustRecover()
		tc.sleep(splitbrain.UnresponsiveGracePeriod) // give the survivor time to respond in the old cluster
		survivor.start()
		tc.eventually(5*time.Second, "the new sidecar has joined", fresh.runningNode().self.Joined.Load)
		if got := fresh.runningNode().self.ClusterID(); got != done.ClusterID {
			t.Errorf("it is of cluster %s, want %s", got, done.ClusterID)
		}
	})
}
