package replica

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// committedConfig is the latest configuration known to be committed, along with its index. raft only exposes its
// latest configuration, and since v1.7 reports its index as 0, so committedConfig is updated from applied entries and
// snapshots instead.
type committedConfig struct {
	mu    sync.Mutex
	index uint64
	last  raft.Configuration
}

func (c *committedConfig) record(index uint64, configuration raft.Configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.index {
		c.index, c.last = index, configuration
	}
}

// PendingIndex stands in for the index of a configuration that is not known to be committed. It is greater than any
// commit index.
const PendingIndex = math.MaxUint64

// indexOf returns the index of configuration if it is the latest committed one, and PendingIndex otherwise.
func (c *committedConfig) indexOf(configuration raft.Configuration) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.last.Servers, configuration.Servers) {
		return PendingIndex
	}
	return c.index
}

// get returns the latest configuration known to be committed.
func (c *committedConfig) get() raft.Configuration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

// configTrackingStore is a snapshot store that records each snapshot's configuration in committed and its index in
// gaps.
type configTrackingStore struct {
	raft.SnapshotStore
	committed *committedConfig
	gaps      *commandGaps
}

// loadConfigs records the configurations of the existing snapshots.
func (s configTrackingStore) loadConfigs() error {
	metas, err := s.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, meta := range metas {
		s.committed.record(meta.ConfigurationIndex, meta.Configuration)
	}
	return nil
}

// Create implements raft.SnapshotStore. It records c, because a snapshot contains only committed
// data.
func (s configTrackingStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	s.committed.record(cIndex, c)
	return gapTrackingSink{sink, s.gaps, index}, nil
}

var _ raft.SnapshotStore = configTrackingStore{}
