package raftnode

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// fillWithLargeLocks grants n locks with 4 KB of metadata each and returns the last log index.
func (tc *testCluster) fillWithLargeLocks(n int, ttl time.Duration) uint64 {
	tc.t.Helper()
	leader, now := tc.leader(), time.Now().UnixNano()
	var wg sync.WaitGroup
	inFlight := make(chan struct{}, 1000) // the leader's queue rejects a few thousand such commands
	for i := range n {
		inFlight <- struct{}{}
		wg.Go(func() {
			defer func() { <-inFlight }()
			name := fmt.Sprintf("big-%d-%d", now, i)
			c := lockCommand(name, name, ttl, 1)
			c.Metadata = []lease.MetadataPair{{Key: "k", Value: strings.Repeat("x", 4000)}}
			if out, err := leader.runningNode().Do(timeoutCtx(time.Minute), c); err != nil || out.State != lease.ClaimHolding {
				tc.t.Errorf("%+v, %v", out, err)
			}
		})
	}
	wg.Wait()
	return leader.runningNode().Status().LastIndex
}

// joinOverSlowLink starts a new node that receives at most rate bytes per second.
func (tc *testCluster) joinOverSlowLink(rate int) *testHost {
	for _, h := range tc.hosts {
		tc.net.LimitBandwidth(h.name, "slow", rate)
	}
	return tc.joinNode("slow", func(c *Config) { c.NonVoters = 1 })
}

func (h *testHost) lastIndex() uint64 { return h.runningNode().Status().LastIndex }

// A new member receives a snapshot over a 1 Mbit/s link.
func TestInstallSnapshot_SlowLink_CatchesUp(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		full := tc.fillWithLargeLocks(500, time.Hour)
		tc.acquireAndRelease(tc.leader(), 100) // raft keeps the last 100 entries
		tc.eventually(time.Minute, "the log is compacted", func() bool {
			logs, _, _ := tc.leader().runningNode().dataDir.RaftStores()
			first, err := logs.FirstIndex()
			return err == nil && first > full
		})
		slow := tc.joinOverSlowLink(1_000_000 / 8)
		tc.eventually(40*time.Second, "the new member has caught up", func() bool { return slow.lastIndex() >= full })
	}, withThreeVoters(1), func(tc *testCluster) {
		tc.tune = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 32, 100 }
	})
}

// A large request may take longer to time out than the process has to shut down.
func TestStop_RequestToFollowerHangs_DoesNotWaitForIt(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader := tc.leader()
		tc.net.LimitMTU(leader.name, tc.otherHostNames(leader)[0], 1400)
		tc.fillWithLargeLocks(1, time.Hour)
		begin := time.Now()
		leader.stop()
		if took := time.Since(begin); took > time.Second {
			t.Errorf("the leader took %v to stop", took)
		}
	})
}
