package replica

import (
	"testing"

	"github.com/sidelock/sidelock/lease"
)

func TestSnapshotPolicy_TrailingLog_IsBoundedByCountAndBytes(t *testing.T) {
	const large = 256 << 10
	var r snapshotPolicy
	if got := r.entriesToRetain(); got != maxTrailingLogEntries {
		t.Errorf("an empty log keeps %d entries, want %d", got, maxTrailingLogEntries)
	}
	for range 3 * maxTrailingLogEntries {
		r.recordEntry(1<<10, 1)
	}
	if got := r.entriesToRetain(); got != maxTrailingLogEntries {
		t.Errorf("small entries: keeps %d, want all %d", got, maxTrailingLogEntries)
	}
	for range maxTrailingLogEntries {
		r.recordEntry(large, 1)
	}
	if got, want := r.entriesToRetain(), uint64(maxTrailingLogBytes/large); got != want {
		t.Errorf("large entries: keeps %d, want %d", got, want)
	}
	r.recordEntry(maxTrailingLogBytes+1, 1)
	if got := r.entriesToRetain(); got != 1 {
		t.Errorf("one entry above the bound: keeps %d, want 1", got)
	}
}

func TestSnapshotPolicy_ManySmallCommands_TriggersOneSnapshot(t *testing.T) {
	for _, rows := range []int{0, 1_000_000} {
		var r snapshotPolicy
		r.reset(rows)
		renewals := lease.Entry{Commands: []lease.Command{
			&lease.RenewBatch{Renewals: make([]lease.Renewal, 600)},
			&lease.Resume{Holds: make([]lease.ResumedHold, 399)},
			&lease.Renew{},
		}}
		var dueAt []int
		for commands := 1000; commands < 3*(snapshotThresholdCommands+rows); commands += 1000 {
			if r.recordEntry(1000, countCommands(&renewals)) {
				dueAt = append(dueAt, commands)
			}
		}
		if least := snapshotThresholdCommands + rows; len(dueAt) != 1 || dueAt[0] < least || dueAt[0] > least+snapshotThresholdCommands/4+1000 {
			t.Errorf("state of %d rows: snapshots due after %v commands", rows, dueAt)
		}
	}
}
