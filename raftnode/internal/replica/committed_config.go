package replica

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// committedConfig is the latest Raft configuration that is known to be committed, along with its index. It is tracked
// from applied entries and snapshots, because raft does not provide it. raft exposes only its latest configuration,
// committed or not, and since v1.7 reports that configuration's index as 0.
type committedConfig struct {
	mu            sync.Mutex
	index         uint64
	configuration raft.Configuration
}

func (c *committedConfig) record(index uint64, configuration raft.Configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.index {
		c.index, c.configuration = index, configuration
	}
}

// UncommittedConfigIndex stands in for the index of a configuration that is not known to be committed. It is greater
// than any commit index.
const UncommittedConfigIndex = math.MaxUint64

// indexOf returns the index of configuration if it is the latest committed one, and UncommittedConfigIndex otherwise.
func (c *committedConfig) indexOf(configuration raft.Configuration) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.configuration.Servers, configuration.Servers) {
		return UncommittedConfigIndex
	}
	return c.index
}

// get returns the latest configuration known to be committed.
func (c *committedConfig) get() raft.Configuration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.configuration
}

// trackingSnapshotStore is a snapshot store that reports each snapshot's configuration to a committedConfig, and its
// index to a nonCommandTracker.
type trackingSnapshotStore struct {
	raft.SnapshotStore
	committedConfig *committedConfig
	nonCommands     *nonCommandTracker
}

// loadConfigs records the configurations of the existing snapshots.
func (s trackingSnapshotStore) loadConfigs() error {
	metas, err := s.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, meta := range metas {
		s.committedConfig.record(meta.ConfigurationIndex, meta.Configuration)
	}
	return nil
}

// Create implements raft.SnapshotStore. It also records c as a committed configuration, which is safe because a
// snapshot contains only committed data.
func (s trackingSnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	s.committedConfig.record(cIndex, c)
	return trackingSnapshotSink{sink, s.nonCommands, index}, nil
}

var _ raft.SnapshotStore = trackingSnapshotStore{}
