package forward

import "time"

// Limits of the connection to the Raft leader.
const (
	// MaxNodes is the number of other nodes that the leader serves. The remainder of peer.DefaultMaxConns and
	// lease.MaxSessions is reserved for members, probes and restarted nodes.
	MaxNodes = 800

	maxFrameSize        = 16 << 20 // larger than any response within package lease's limits
	maxUnsentBytes      = 64 << 20 // a peer with more queued output is disconnected
	maxReusedBufferSize = 1 << 20  // larger write buffers are not reused
	maxPendingRequests  = 1 << 15  // per connection
	PingInterval        = 250 * time.Millisecond
	IdlePingInterval    = time.Second            // for a member whose state is unchanged; all releases expect a ping every 1.5 s
	prepareTimeout      = 100 * time.Millisecond // how long a request waits for a new leader to become ready
	idleTimeout         = 3 * time.Second        // a connection that receives nothing for this long is closed

	dialTimeout        = time.Second
	dialBackoff        = 100 * time.Millisecond // while there is no connection
	rejectedBackoff    = 500 * time.Millisecond // while the leader rejects this node
	clusterFullBackoff = 10 * time.Second       // while the cluster is full, since thousands of nodes may be retrying
	checkInterval      = time.Second            // while connected, unless a leader change is reported

	maxRelays          = 5                       // members asked in parallel to relay a connection
	relayDelay         = dialTimeout             // how long the leader must be unreachable before relaying
	hopTimeout         = 1500 * time.Millisecond // for each of the two hops of a relayed connection
	directDialInterval = 5 * time.Second         // how often a relayed node retries the direct route

	// routeTestBytes is the size of the echo request that tests a new route. It fills several TCP segments. A larger
	// one would delay raft's heartbeats on a link as slow as peer.MinBandwidth.
	routeTestBytes   = 8 << 10
	routeTestTimeout = 2 * time.Second
)
