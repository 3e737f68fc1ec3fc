package replica

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// commandGaps tracks the log entries that the state machine never sees: raft's internal entries (no-ops, barriers and
// configurations) and entries covered by a snapshot. The state machine only knows the index of its last command, so
// these entries count as applied once it has reached them.
//
// The gaps are kept in memory so that status requests never block on a hung disk. commandGaps is safe for concurrent
// use.
type commandGaps struct {
	mu       sync.Mutex
	internal []uint64 // indexes of raft's own entries, in ascending order
	snapshot uint64   // index of the newest snapshot
}

// recordEntries records consecutive log entries, which replace those at the same and higher indexes.
func (g *commandGaps) recordEntries(entries ...*raft.Log) {
	g.mu.Lock()
	defer g.mu.Unlock()
	kept, _ := slices.BinarySearch(g.internal, entries[0].Index)
	g.internal = g.internal[:kept]
	for _, e := range entries {
		if e.Type != raft.LogCommand {
			g.internal = append(g.internal, e.Index)
		}
	}
}

// recordSnapshot records that a snapshot has been stored completely.
func (g *commandGaps) recordSnapshot(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.snapshot = max(g.snapshot, index)
}

// advance returns the applied index: the index of the last applied command, plus the gap that follows it, up to
// limit. It forgets the entries before that command.
func (g *commandGaps) advance(command, limit uint64) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	applied := command
	if g.snapshot <= limit {
		applied = max(applied, g.snapshot)
	}
	passed, _ := slices.BinarySearch(g.internal, applied+1)
	g.internal = g.internal[passed:]
	for _, index := range g.internal {
		if index != applied+1 || index > limit {
			break
		}
		applied = index
	}
	return applied
}

// gapTrackingLog is a log store that reports new entries to gaps.
type gapTrackingLog struct {
	raft.LogStore
	gaps *commandGaps
}

// IsMonotonic implements raft.MonotonicLogStore, like the store that it wraps.
func (l gapTrackingLog) IsMonotonic() bool {
	inner, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && inner.IsMonotonic()
}

func (l gapTrackingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l gapTrackingLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) > 0 {
		l.gaps.recordEntries(entries...)
	}
	return l.LogStore.StoreLogs(entries)
}

// gapTrackingSink is a snapshot sink that reports the snapshot to gaps once it is complete.
type gapTrackingSink struct {
	raft.SnapshotSink
	gaps  *commandGaps
	index uint64
}

func (s gapTrackingSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.gaps.recordSnapshot(s.index)
	return nil
}
