package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// WithUpgradeHint adds upgrade advice to err if err is about data that a newer release has written. It returns err
// unchanged if it is any other error, or if it already names the newer release.
func WithUpgradeHint(err error) error {
	if _, named := errors.AsType[*lease.NewerVersionError](err); named || !errors.Is(err, lease.ErrNewerVersion) {
		return err
	}
	return fmt.Errorf("%w. To fix: start the release that this data directory last ran with, or a newer one. "+
		"To see which releases the cluster runs, use `sidelock member list` on a running sidecar", err)
}

// checkFormatSupported returns an error if a log entry or the newest snapshot was written in an unsupported
// format. Since it reads the log anyway, it also passes the indexes of the snapshot and of the non-command entries to
// the gaps tracker.
//
// It must run before raft starts. Otherwise raft would fall back to an older snapshot, and would take part in the
// cluster until it reached the first entry that this release cannot apply.
func checkFormatSupported(logs raft.LogStore, snapshots raft.SnapshotStore, gaps *nonCommandTracker) error {
	snapshotIndex, err := checkSnapshotFormat(snapshots)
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
		if _, err := lease.DecodeEntry(l.Data); isUnsupportedFormat(err) {
			return WithUpgradeHint(fmt.Errorf("log entry %d cannot be applied: %w", i, err))
		}
	}
	return nil
}

// checkSnapshotFormat returns an error if the newest snapshot has an unsupported format. Otherwise it
// returns the snapshot's index, or 0 if there is no snapshot.
func checkSnapshotFormat(snapshots raft.SnapshotStore) (uint64, error) {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	_, content, err := snapshots.Open(list[0].ID)
	if err != nil {
		return 0, err
	}
	defer content.Close()
	if err := lease.CheckSnapshotFormat(content); isUnsupportedFormat(err) {
		return 0, err
	}
	return list[0].Index, nil
}

func isUnsupportedFormat(err error) bool {
	return errors.Is(err, lease.ErrNewerVersion) || errors.Is(err, lease.ErrOlderFormat)
}
