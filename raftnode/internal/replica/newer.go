package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// AddRemedy adds to an error about data of a newer release what the operator can do, unless the error names
// the release. It returns other errors unchanged.
func AddRemedy(err error) error {
	if _, named := errors.AsType[*lease.NewerError](err); named || !errors.Is(err, lease.ErrNewer) {
		return err
	}
	return fmt.Errorf("%w. Start the release that this data directory last ran with, or a newer one; "+
		"`sidelock members` at a sidecar that runs shows the releases of the group", err)
}

// checkReadable refuses a data directory with an entry or a snapshot of a newer release. It must
// run before Raft starts: raft would fall back to an older snapshot, and take part in the group
// until the first entry that it cannot apply. It also records what it reads in gaps.
func checkReadable(logs raft.LogStore, snapshots raft.SnapshotStore, gaps *commandGaps) error {
	behind, err := checkNewestSnapshot(snapshots)
	if err != nil {
		return AddRemedy(fmt.Errorf("the newest snapshot cannot be used: %w", err))
	}
	gaps.noteSnapshot(behind)
	first, errFirst := logs.FirstIndex()
	last, errLast := logs.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for i := max(first, behind+1); i <= last && last > 0; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		if l.Type != raft.LogCommand {
			gaps.noteEntries(&l)
			continue
		}
		// The replay reports a damaged entry.
		if _, err := lease.DecodeEntry(l.Data); errors.Is(err, lease.ErrNewer) {
			return AddRemedy(fmt.Errorf("log entry %d cannot be applied: %w", i, err))
		}
	}
	return nil
}

// checkNewestSnapshot returns the index of the newest snapshot; 0 if there is none.
func checkNewestSnapshot(snapshots raft.SnapshotStore) (uint64, error) {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	_, content, err := snapshots.Open(list[0].ID)
	if err != nil {
		return 0, err
	}
	defer content.Close()
	if err := lease.CheckSnapshotFormat(content); errors.Is(err, lease.ErrNewer) {
		return 0, err
	}
	return list[0].Index, nil
}
