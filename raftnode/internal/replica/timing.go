package replica

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Timing is a set of Raft's timeouts.
type Timing struct {
	Name            string
	Heartbeat       time.Duration // a follower starts an election after this long without a heartbeat
	LeaderHeartbeat time.Duration // the leader sends a heartbeat every 10% to 20% of this
	Election        time.Duration // a candidate retries after this long without a quorum
	LeaderLease     time.Duration // the leader steps down after this long without a quorum
	MinTTL          time.Duration // the shortest useful TTL: at least twice Election
	RTTAllowance    time.Duration // added to network timeouts; see peer.Mux.WithRTT
}

const ms = time.Millisecond

// maxRoundTrip is the longest round-trip time between two nodes that the WAN profile supports.
const maxRoundTrip = 600 * ms

// The timing profiles.
var (
	Fast = Timing{"fast", 250 * ms, 450 * ms, 250 * ms, 200 * ms, time.Second, 0}
	LAN  = Timing{"lan", 500 * ms, 1150 * ms, 500 * ms, 450 * ms, time.Second, 0}
	WAN  = Timing{"wan", 2 * time.Second, 2 * time.Second, 2 * time.Second, 2 * time.Second, 5 * time.Second,
		4 * maxRoundTrip} // a probe takes four round trips
)

// TimingByName returns the profile fast, lan or wan.
func TimingByName(name string) (Timing, error) {
	for _, t := range []Timing{Fast, LAN, WAN} {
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
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = t.Heartbeat, r.electionTimeout(), t.LeaderLease
	c.CommitTimeout = commitTimeout
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = snapshotInterval, snapshotThreshold, trailingLogs
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = false // if enabled, futures can hang at shutdown
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false // the node becomes a proxy instead
	c.Logger = r.raftLog
	if r.cfg.Tune != nil {
		r.cfg.Tune(c)
	}
	return c
}
