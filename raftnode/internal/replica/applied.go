package replica

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// commandGaps remembers which log entries the state machine never sees: raft's own entries (no-ops, barriers
// and configurations), and those that a snapshot covers. The state machine only knows the index of its last
// command, and these entries count as applied once it has reached them.
//
// It is kept in memory, because status requests must not wait for a disk that hangs. It is safe for concurrent
// use.
type commandGaps struct {
	mu       sync.Mutex
	internal []uint64 // indexes of raft's own entries, in ascending order
	snapshot uint64   // index of the newest snapshot
}

// noteEntries records consecutive log entries, which replace those at the same and higher indexes.
func (g *commandGaps) noteEntries(entries ...*raft.Log) {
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

// noteSnapshot records a snapshot that is stored completely.
func (g *commandGaps) noteSnapshot(index uint64) {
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

// gapLog is a log store that reports new entries to gaps.
type gapLog struct {
	raft.LogStore
	gaps *commandGaps
}

// IsMonotonic implements raft.MonotonicLogStore, like the store that it wraps.
func (l gapLog) IsMonotonic() bool {
	inner, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && inner.IsMonotonic()
}

func (l gapLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l gapLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) > 0 {
		l.gaps.noteEntries(entries...)
	}
	return l.LogStore.StoreLogs(entries)
}

// gapSink is a snapshot sink that reports the snapshot to gaps once it is complete.
type gapSink struct {
	raft.SnapshotSink
	gaps  *commandGaps
	index uint64
}

func (s gapSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.gaps.noteSnapshot(s.index)
	return nil
}
