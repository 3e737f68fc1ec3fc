//go:build e2e

package raftnode

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// Volumes have 1 GiB, and 8192 entries can have 2 GiB.
func TestSnapshot_FewLargeEntries_KeepsDiskSmall(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		n := w.leader().up()
		m := n.replica.Member()
		commands := make([]lease.Command, 1000)
		for i := range commands { // of a session that does not exist, so that they change nothing
			commands[i] = lockCommand("a", "one", time.Minute, 1)
			commands[i].Identity = lease.Identity{Session: 1 << 40, Seq: uint64(i + 1)}
			commands[i].Metadata = []lease.Pair{{Key: "k", Value: strings.Repeat("x", lease.MaxMetadataBytes-1)}}
		}
		for range 80 { // 320 MB
			entry := lease.AppendEntry(nil, &lease.Entry{Term: m.Raft.CurrentTerm(), Commands: commands})
			if err := m.Raft.Apply(entry, time.Minute).Error(); err != nil {
				t.Fatal(err)
			}
			w.sleep(100 * time.Millisecond)
		}
		if size := DiskUsage(n.cfg.DataDir); size > 256<<20 {
			t.Errorf("after 80 entries, the data directory has %d MiB", size>>20)
		}
	}, func(w *world) {
		w.tune = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold = 10*time.Second, 8192 }
	})
}
