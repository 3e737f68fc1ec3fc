package replica

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestNonCommandTracker_Advance_SkipsOnlyQueuedNonCommands(t *testing.T) {
	var g nonCommandTracker
	entry := func(index uint64, kind raft.LogType) *raft.Log { return &raft.Log{Index: index, Type: kind} }
	check := func(when string, command, queued, want uint64) {
		t.Helper()
		if got := g.advanceAppliedIndex(command, queued); got != want {
			t.Errorf("%s: applied index %d, want %d", when, got, want)
		}
	}
	g.recordEntries(entry(1, raft.LogConfiguration), entry(2, raft.LogCommand), entry(3, raft.LogNoop),
		entry(4, raft.LogBarrier), entry(5, raft.LogNoop))
	check("a command is pending", 0, 4, 1)
	check("an entry is not committed", 2, 4, 4)
	g.recordEntries(entry(5, raft.LogCommand))
	check("a command has replaced it", 2, 5, 4)
	g.recordSnapshot(20)
	check("a snapshot is in transit", 2, 5, 4)
	check("it is installed", 18, 20, 20)
}
