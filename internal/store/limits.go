package store

import "time"

const (
	// CachedEntries is the capacity of the log cache. An entry has at most 256 KiB of commands, so
	// the cache takes at most 16 MiB.
	CachedEntries = 64

	RetainedSnapshots = 2 // the number of snapshots that are kept

	syncSnapshotBytes = 1 << 20 // bytes written to a new snapshot between syncs

	// StallTimeout is the maximum duration of one disk operation, after which the process exits. The transport stops
	// sending long before that.
	StallTimeout = 30 * time.Second

	// maxRetainedLogBytes is how much log is retained for members that are catching up; see Log.SetCompactionFloor. A
	// member that lags further needs another snapshot.
	maxRetainedLogBytes = 256 << 20

	MaxReplaced = 16 // the maximum number of stored cluster IDs from before recoveries

	// maxRecordBytes is the maximum size of the JSON files. The largest is peers.json with a full registry
	// (peer.MaxRegistrySize).
	maxRecordBytes = 4 << 20
)
