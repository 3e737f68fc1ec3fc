//go:build e2e && long

package e2e_test

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// replicaChecker checks that the replicas of two releases do not diverge. It collects the log and the snapshots that
// they write. Each snapshot must equal, byte for byte, the state to which the working tree replays the log.
type replicaChecker struct {
	t         *testing.T
	entries   map[uint64]*raft.Log
	snapshots map[uint64][]writtenSnapshot // by index
}

type writtenSnapshot struct {
	node  string
	state []byte
}

func newReplicaChecker(t *testing.T) *replicaChecker {
	return &replicaChecker{t: t, entries: map[uint64]*raft.Log{}, snapshots: map[uint64][]writtenSnapshot{}}
}

// stopAndCollect stops a node once it has a snapshot of everything so far, and reads its disk.
func (c *replicaChecker) stopAndCollect(g *testcluster.Cluster, n *testcluster.Node) {
	c.t.Helper()
	if slices.Contains(n.Roles().Proxies, n.Name) {
		stopGracefully(c.t, n)
		return
	}
	index := g.Leader().Get("/v1/cluster").Want(c.t, 200).Body.AppliedIndex
	awaitSnapshot(c.t, n, index)
	stopGracefully(c.t, n)
	disk := readDiskLog(c.t, n.Dir, index)
	c.snapshots[disk.snapshot] = append(c.snapshots[disk.snapshot], writtenSnapshot{n.Name, disk.state})
	maps.Copy(c.entries, readDiskLog(c.t, n.Dir, disk.snapshot).entries) // later entries may be uncommitted
}

// check replays the log up to the last snapshot.
func (c *replicaChecker) check() {
	c.t.Helper()
	state, last := lease.New(), slices.Max(slices.Collect(maps.Keys(c.snapshots)))
	for index := uint64(1); index <= last; index++ {
		log := c.entries[index]
		if log == nil {
			c.t.Fatalf("no node had log entry %d when it was stopped", index)
		}
		if log.Type == raft.LogCommand {
			e, err := lease.DecodeEntry(log.Data)
			if err != nil {
				c.t.Fatalf("entry %d: %v", index, err)
			}
			state.Apply(index, log.Term, e)
		}
		for _, written := range c.snapshots[index] {
			var want bytes.Buffer
			if _, err := state.Snapshot().WriteTo(&want); err != nil || !bytes.Equal(written.state, want.Bytes()) {
				c.t.Errorf("the snapshot of %s at index %d differs from the replayed log (%v)", written.node, index, err)
			}
		}
	}
	c.t.Logf("compared snapshots at %d indexes with a replay of %d entries", len(c.snapshots), last)
}
