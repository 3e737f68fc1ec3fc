package replica

import (
	"testing"

	"github.com/sidelock/sidelock/lease"
)

func TestSnapshotPolicy_TrailingLog_IsBoundedByCountAndBytes(t *testing.T) {
	const large = 256 << 10
	var r snapshotPolicy
	if got := r.trailingEntries(); got != trailingLogs {
		t.Errorf("an empty log keeps %d entries, want %d", got, trailingLogs)
	}
	for range 3 * trailingLogs {
		r.add(1<<10, 1)
	}
	if got := r.trailingEntries(); got != trailingLogs {
		t.Errorf("small entries: keeps %d, want all %d", got, trailingLogs)
	}
	for range trailingLogs {
		r.add(large, 1)
	}
	if got, want := r.trailingEntries(), uint64(trailingBytes/large); got != want {
		t.Errorf("large entries: keeps %d, want %d", got, want)
	}
	r.add(trailingBytes+1, 1)
	if got := r.trailingEntries(); got != 1 {
		t.Errorf("one entry above the bound: keeps %d, want 1", got)
	}
}

func TestSnapshotPolicy_ManySmallCommands_TriggersOneSnapshot(t *testing.T) {
	for _, rows := range []int{0, 1_000_000} {
		var r snapshotPolicy
		r.reset(rows)
		renewals := lease.Entry{Commands: []lease.Command{{Op: lease.OpKeepAlive, Renewals: make([]lease.Renewal, 999)}, {}}}
		var dueAt []int
		for commands := 1000; commands < 3*(snapshotCommands+rows); commands += 1000 {
			if r.add(1000, countCommands(&renewals)) {
				dueAt = append(dueAt, commands)
			}
		}
		if least := snapshotCommands + rows; len(dueAt) != 1 || dueAt[0] < least || dueAt[0] > least+snapshotCommands/4+1000 {
			t.Errorf("state of %d rows: snapshots due after %v commands", rows, dueAt)
		}
	}
}
