package forward

import "time"

// Limits of the connection to the Raft leader.
const (
	// MaxSidecars is how many other sidecars the Raft leader serves. It keeps the rest of
	// peer.DefaultMaxConns and of lease.MaxSessions for members, probes and restarted sidecars.
	MaxSidecars = 800

	maxFrame       = 16 << 20 // bytes of one frame; above any answer within lease's limits
	maxUnsent      = 64 << 20 // bytes that wait to be written to one peer; beyond that it is disconnected
	keepBuffer     = 1 << 20  // the largest write buffer that is kept for the next write
	maxCalls       = 1 << 15  // open calls of one peer
	PingEvery      = 250 * time.Millisecond
	CalmPingEvery  = time.Second            // of a member whose state does not change; all releases expect a ping every 1.5 s
	prepareTimeout = 100 * time.Millisecond // for requests that reach a new Raft leader before it is ready to serve
	idleTimeout    = 3 * time.Second        // a connection that is silent for this long is closed

	dialTimeout  = time.Second
	dialEvery    = 100 * time.Millisecond // while there is no connection
	refusedEvery = 500 * time.Millisecond // while the Raft leader refuses this node
	fullEvery    = 10 * time.Second       // while the group has no room for this node, and perhaps for thousands
	checkEvery   = time.Second            // while there is one, if no change of leader is reported

	maxRelays   = 5                       // members that are asked at once for a connection to the Raft leader
	relayAfter  = dialTimeout             // how long the Raft leader must be unreachable before that
	hopTimeout  = 1500 * time.Millisecond // for each half of the way through a member
	directEvery = 5 * time.Second         // while there is only such a connection, the leader is dialed this often

	// testBytes must travel over a new way, there and back: several full TCP segments. More would delay raft's
	// heartbeats on a link of peer.SlowestLink.
	testBytes   = 8 << 10
	testTimeout = 2 * time.Second
)
