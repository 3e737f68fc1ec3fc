package raftnode

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The node is closed during a Raft restart, which takes two seconds because a leadership transfer hangs.
func TestClose_WhileRaftRestarts_StartsNothing(t *testing.T) {
	var starts atomic.Int64
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		n := h.runningNode()
		hangTransfer(n.replica.Instance())
		n.membership.RequestRaftRestart("test")
		tc.eventually(time.Second, "raft stops", func() bool { return n.replica.Instance() == nil })
		h.stop()
		if got := starts.Load(); got != 3 {
			t.Errorf("raft was started %d times on three nodes", got)
		}
	}, func(tc *testCluster) { tc.tune = func(*raft.Config) { starts.Add(1) } })
}

// Two restarts are requested at the same time for different reasons.
func TestRaftRestart_RequestedTwice_RestartsOnce(t *testing.T) {
	var starts atomic.Int64
	runCluster(t, 3, func(tc *testCluster) {
		n := tc.follower().runningNode()
		hangTransfer(n.replica.Instance())
		n.membership.RequestRaftRestart("one")
		tc.eventually(time.Second, "raft stops", func() bool { return n.replica.Instance() == nil })
		n.membership.RequestRaftRestart("another")
		tc.sleep(10 * time.Second)
		if got := starts.Load(); got != 4 {
			t.Errorf("raft was started %d times on three nodes", got)
		}
	}, func(tc *testCluster) { tc.tune = func(*raft.Config) { starts.Add(1) } })
}

// All members get new addresses, and --join resolves to them only after they have started.
func TestDiscovery_AllAddressesChange_FindsMembersQuickly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		join := filepath.Join(tc.root, "join")
		var addresses []string
		for _, h := range tc.hosts {
			h.stop()
			addresses = append(addresses, h.name+":7000")
		}
		for i, h := range tc.hosts {
			h.configure = func(c *Config) {
				c.PeerAddr, c.AdvertiseAddr, c.JoinAddrs = addresses[i], addresses[i], []string{"file:" + join}
			}
			h.start()
		}
		tc.sleep(200 * time.Millisecond)
		if err := os.WriteFile(join, []byte(strings.Join(addresses, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		tc.eventually(300*time.Millisecond, "the members find each other", func() bool {
			for _, h := range tc.hosts {
				known := h.runningNode().peers.MemberAddresses()
				if slices.ContainsFunc(known, func(a string) bool { return !slices.Contains(addresses, a) }) {
					return false
				}
			}
			return true
		})
	}, func(tc *testCluster) { tc.timing = WANTiming })
}
