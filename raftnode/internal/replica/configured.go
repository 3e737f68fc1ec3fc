package replica

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// configured is the last configuration that is known to be committed, with its index. raft reports
// only its latest configuration, and since 1.7 with the index 0. So configured learns from applied
// entries and from snapshots.
type configured struct {
	mu    sync.Mutex
	index uint64
	last  raft.Configuration
}

func (c *configured) note(index uint64, configuration raft.Configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.index {
		c.index, c.last = index, configuration
	}
}

// Pending is the index of a configuration that is not known to be committed. No commit index
// reaches it.
const Pending = math.MaxUint64

// indexOf returns the index of a configuration if it is the last committed one, else Pending.
func (c *configured) indexOf(configuration raft.Configuration) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.last.Servers, configuration.Servers) {
		return Pending
	}
	return c.index
}

// committed returns the last configuration that is known to be committed.
func (c *configured) committed() raft.Configuration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

// noting is a snapshot store that records the configuration of each snapshot in known, and its index
// in gaps.
type noting struct {
	raft.SnapshotStore
	known *configured
	gaps  *commandGaps
}

// learn records the configurations of the stored snapshots.
func (s noting) learn() error {
	all, err := s.List()
	if err != nil {
		return fmt.Errorf("look for snapshots: %w", err)
	}
	for _, meta := range all {
		s.known.note(meta.ConfigurationIndex, meta.Configuration)
	}
	return nil
}

// Create implements raft.SnapshotStore. It records c, because a snapshot contains only committed
// data.
func (s noting) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	s.known.note(cIndex, c)
	return gapSink{sink, s.gaps, index}, nil
}

var _ raft.SnapshotStore = noting{}
