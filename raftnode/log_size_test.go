//go:build e2e

package raftnode

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// A volume has 1 GiB, but 8192 entries can take 2 GiB.
func TestSnapshot_FewLargeEntries_KeepsDiskSmall(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		n := tc.leader().runningNode()
		m := n.replica.Instance()
		commands := make([]lease.Command, 1000)
		for i := range commands { // the session does not exist, so the commands change nothing
			commands[i] = lockCommand("a", "one", time.Minute, 1)
			commands[i].CommandID = lease.CommandID{Session: 1 << 40, Seq: uint64(i + 1)}
			commands[i].Metadata = []lease.MetadataPair{{Key: "k", Value: strings.Repeat("x", lease.MaxMetadataBytes-1)}}
		}
		for range 80 { // 320 MB
			entry := lease.AppendEntry(nil, &lease.Entry{Term: m.Raft.CurrentTerm(), Commands: commands})
			if err := m.Raft.Apply(entry, time.Minute).Error(); err != nil {
				t.Fatal(err)
			}
			tc.sleep(100 * time.Millisecond)
		}
		if size := DiskUsage(n.cfg.DataDir); size > 256<<20 {
			t.Errorf("after 80 entries, the data directory has %d MiB", size>>20)
		}
	}, func(tc *testCluster) {
		tc.tune = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold = 10*time.Second, 8192 }
	})
}
