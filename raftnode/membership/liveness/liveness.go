// Package liveness defines the timeouts that decide whether another node is alive.
//
// Every node exchanges a ping with the Raft leader at least once per [MaxPingInterval]. The timeouts form a scale of
// how long a node has been silent. The more a wrong conclusion would cost, the later it is drawn:
//
//	1.5 s  ContactTTL          a ping is late, so the node is no longer known to be alive
//	2 s    UnreachableTimeout  a ping was missed, so the node is reported as unreachable
//	3 s    DisconnectTimeout   its connection is closed, and no node lists it as connected
//	5 s    DeadTimeout         the others stop waiting for it, and replace it if it is a voter
//
// The detection of duplicate nodes and cloned clusters relies on the first three, and on all nodes using the same
// values. Do not tune them or make them configurable. For health reports and the replacement of voters, replica.Timing
// extends UnreachableTimeout and DeadTimeout to suit a slow network.
//
// The failure of the Raft leader is detected separately, from the Raft timeouts in replica.Timing. Package lease has
// its own constants, because they determine the result of replaying the log.
package liveness

import "time"

const (
	// MaxPingInterval is the longest time between two pings of a healthy node.
	MaxPingInterval = time.Second

	// ContactTTL is how long a ping, a response to one, or a report from the Raft leader shows that a node is alive.
	ContactTTL = MaxPingInterval * 3 / 2

	// UnreachableTimeout is how long a node may be silent before it counts as unreachable.
	UnreachableTimeout = 2 * MaxPingInterval

	// DisconnectTimeout is the longest that a silent node counts as connected anywhere in the cluster: for one
	// ContactTTL on the Raft leader, and for another on the nodes that rely on the leader's report.
	DisconnectTimeout = 2 * ContactTTL

	// DeadTimeout is how long a node may be silent before the others stop waiting for it to return.
	DeadTimeout = 5 * MaxPingInterval
)
