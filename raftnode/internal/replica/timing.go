package replica

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/membership/liveness"
)

const (
	// maxAppendEntries is the maximum number of log entries in one request to a follower.
	maxAppendEntries = 64
	// raftCommitTimeout is how long raft waits without new entries before it sends the commit index to followers.
	raftCommitTimeout = time.Second
)

// Timing is a named set of Raft timeouts that suits one kind of network.
type Timing struct {
	Name                   string
	HeartbeatTimeout       time.Duration // a follower starts an election after this long without a heartbeat
	LeaderHeartbeatTimeout time.Duration // the leader sends a heartbeat every 10% to 20% of this
	ElectionTimeout        time.Duration // a candidate retries after this long without a quorum
	LeaderLeaseTimeout     time.Duration // the leader steps down after this long without a quorum
	MinTTL                 time.Duration // the shortest useful lease TTL: at least two election timeouts
	RTTAllowance           time.Duration // added to network timeouts; see peer.Mux.WithRTTAllowance
}

const ms = time.Millisecond

// maxRoundTrip is the longest round-trip time between two nodes that the WAN profile supports.
const maxRoundTrip = 600 * ms

// The timing profiles.
var (
	FastTiming = Timing{"fast", 250 * ms, 450 * ms, 250 * ms, 200 * ms, time.Second, 0}
	LANTiming  = Timing{"lan", 500 * ms, 1150 * ms, 500 * ms, 450 * ms, time.Second, 0}
	WANTiming  = Timing{"wan", 2 * time.Second, 2 * time.Second, 2 * time.Second, 2 * time.Second, 5 * time.Second,
		4 * maxRoundTrip} // a probe takes four round trips
)

// UnreachableTimeout returns how long a node may be silent before it is reported as unreachable.
func (t Timing) UnreachableTimeout() time.Duration {
	return max(liveness.UnreachableTimeout, 3*t.HeartbeatTimeout)
}

// DeadTimeout returns how long a voter may be silent before it is replaced.
func (t Timing) DeadTimeout() time.Duration { return max(liveness.DeadTimeout, 3*t.ElectionTimeout) }

// leaderSilenceTimeout returns how long a follower waits for the leader before it probes it. It is well above the
// interval between heartbeats, so a healthy leader is not probed.
func (t Timing) leaderSilenceTimeout() time.Duration { return t.HeartbeatTimeout * 4 / 5 }

// leaderProbeTimeout returns how long a follower waits for the response to that probe, which takes one round trip.
// The two timeouts add up to at least HeartbeatTimeout, and so to at least LeaderLeaseTimeout. A leader that a quorum
// considers silent would therefore step down anyway.
func (t Timing) leaderProbeTimeout() time.Duration {
	return max(t.HeartbeatTimeout/5, t.RTTAllowance/4)
}

// quorumContactTimeout returns how long a request that a quorum has acknowledged shows that its sender leads. It counts
// from when the request was sent, and so allows for a round trip in addition to raft's own LeaderLeaseTimeout.
func (t Timing) quorumContactTimeout() time.Duration { return 2 * t.LeaderLeaseTimeout }

// slowWriteTimeout returns how long a write to the leader's log may take before the leader considers handing over.
func (t Timing) slowWriteTimeout() time.Duration { return max(time.Second, t.HeartbeatTimeout) }

// maxReplicaLag returns the age of an entry above which the follower that applies it counts as lagging.
func (t Timing) maxReplicaLag() time.Duration { return 2 * t.HeartbeatTimeout }

// TimingByName returns the profile fast, lan or wan.
func TimingByName(name string) (Timing, error) {
	for _, t := range []Timing{FastTiming, LANTiming, WANTiming} {
		if t.Name == name {
			return t, nil
		}
	}
	return Timing{}, fmt.Errorf("unknown timing %q: must be fast, lan or wan", name)
}

func (r *Replica) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	t := r.cfg.Timing
	c.LocalID = r.cfg.ID
	c.HeartbeatTimeout = t.HeartbeatTimeout
	c.ElectionTimeout = r.electionTimeout()
	c.LeaderLeaseTimeout = t.LeaderLeaseTimeout
	c.CommitTimeout = raftCommitTimeout
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs =
		snapshotCheckInterval, snapshotThresholdEntries, maxTrailingLogEntries
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = false // if enabled, futures can hang at shutdown
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false // a removed node keeps running as a proxy
	c.Logger = r.raftLog
	if r.cfg.TuneRaftConfig != nil {
		r.cfg.TuneRaftConfig(c)
	}
	return c
}
