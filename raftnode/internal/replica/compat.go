package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// WithUpgradeHint adds advice for the operator to an error about data written by a newer release, unless the error
// already names that release. It returns other errors unchanged.
func WithUpgradeHint(err error) error {
	if _, named := errors.AsType[*lease.NewerError](err); named || !errors.Is(err, lease.ErrNewer) {
		return err
	}
	return fmt.Errorf("%w. Start the release that this data directory last ran with, or a newer one; "+
		"run `sidelock members` against a running sidecar to see the cluster's releases", err)
}

// checkReadable rejects a data directory that contains a log entry or snapshot from a newer release. It must run
// before raft starts, because raft would fall back to an older snapshot and participate in the cluster until it
// reached the first entry that it cannot apply. It also records what it reads in gaps.
func checkReadable(logs raft.LogStore, snapshots raft.SnapshotStore, gaps *commandGaps) error {
	snapshotIndex, err := checkNewestSnapshot(snapshots)
	if err != nil {
		return WithUpgradeHint(fmt.Errorf("the newest snapshot cannot be used: %w", err))
	}
	gaps.recordSnapshot(snapshotIndex)
	first, errFirst := logs.FirstIndex()
	last, errLast := logs.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for i := max(first, snapshotIndex+1); i <= last && last > 0; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		if l.Type != raft.LogCommand {
			gaps.recordEntries(&l)
			continue
		}
		// Corrupt entries are reported later, when the log is replayed.
		if _, err := lease.DecodeEntry(l.Data); errors.Is(err, lease.ErrNewer) {
			return WithUpgradeHint(fmt.Errorf("log entry %d cannot be applied: %w", i, err))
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
