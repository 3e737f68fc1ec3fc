package peer

import "time"

// Limits of the peer port.
const (
	MaxHelloBytes = 4 << 10 // maximum size of a hello or its response
	// HelloTimeout limits how long the listener waits for a hello and the dialer waits for the response.
	HelloTimeout = 2 * time.Second
	// DefaultMaxConns is the default for Config.MaxConns, the maximum number of accepted connections. Further
	// connections are closed immediately.
	DefaultMaxConns = 1024
	// DefaultMaxPendingHellos is the default for Config.MaxPendingHellos, the maximum number of accepted connections
	// that have not completed their hello. It keeps callers that send nothing from using up all connections.
	DefaultMaxPendingHellos = 128
	MaxRegistrySize         = 4096 // maximum number of nodes in a Registry

	// staleLookupTimeout is how long a dial waits for a new DNS response before it uses the previous one.
	staleLookupTimeout = 100 * time.Millisecond
	// fallbackDelay is how long a dial waits before it also tries the next address of a host (RFC 8305).
	fallbackDelay = 300 * time.Millisecond
	// reverseConnDelay is how long a dial may take before a reverse connection is tried as well. It is the connection
	// attempt delay recommended by RFC 8305.
	reverseConnDelay   = 250 * time.Millisecond
	reverseConnBackoff = time.Second // delay after a failed attempt to offer a reverse connection
	reverseConnTTL     = time.Minute // how long an unused reverse connection stays open
	// blockedTimeout is how long dials to a live node must fail before Registry.BlockedAddresses reports it. A node
	// that exits is known to be down sooner than that.
	blockedTimeout = 5 * time.Second

	// lingerTimeout limits how long Linger reads after a bad hello so that the other side can receive the response.
	lingerTimeout = 200 * time.Millisecond
	// lingerBytes limits how much Linger reads. It allows for a certificate chain and a hello.
	lingerBytes = 64 << 10
	// acceptBackoff is the delay after a failed Accept, for example when file descriptors have run out.
	acceptBackoff = 50 * time.Millisecond
	// rejectionLogInterval is the minimum time between two warnings about rejecting the same node.
	rejectionLogInterval = 10 * time.Minute
)

// Limits of the Raft transport.
const (
	// DefaultConnectTimeout limits connecting to a peer. The kernel retransmits a lost SYN only after 1 s; if that is
	// too late, set TransportConfig.ConnectTimeout to half the election timeout. The hello has its own HelloTimeout
	// because it takes longer on a CPU-starved machine, which would retry forever if one short timeout covered both.
	DefaultConnectTimeout = time.Second
	// DefaultIOTimeout limits one request and its response. A large request is additionally allowed its transfer time
	// at MinBandwidth.
	DefaultIOTimeout = 2 * time.Second
	// MinBandwidth is the lowest supported bandwidth between members, in bytes per second (1 Mbit/s). The log and
	// snapshots must be transferable at this rate.
	MinBandwidth = 1_000_000 / 8
	// MaxAppendBytes is the maximum size of the entries in one AppendEntries. A single entry may be
	// larger.
	MaxAppendBytes = 256 << 10
	maxPool        = 3 // maximum number of idle connections per peer
	// StoreStallTimeout is how long one StoreLogs call may run before this node stops responding to heartbeats on
	// behalf of Raft's main thread and, if it is the leader, stops sending AppendEntries. This allows another node to
	// win an election.
	StoreStallTimeout = 5 * time.Second
	// CommitStallTimeout is how long a Raft leader may fail to commit before it yields to another voter. It allows
	// StoreStallTimeout for a follower's disk and DefaultIOTimeout for its response.
	CommitStallTimeout = StoreStallTimeout + DefaultIOTimeout
	// stepDownInterval is how long a stalled leader neither sends heartbeats nor requests votes. The other voters
	// need that long to elect a leader if their disks are slow.
	stepDownInterval = 10 * time.Second
	// contactTimeout is how long a voter counts as alive after its last response.
	contactTimeout = 2 * time.Second
	// catchUpTimeout is how long the log is retained for a peer that acknowledges no entries. See
	// sender.MinNeededIndex.
	catchUpTimeout = 30 * time.Second
	// RetryBackoff is the initial delay between attempts to send log entries or a snapshot. It doubles up to
	// MaxRetryBackoff, so a member that returns receives the log quickly, and one that stays down costs the leader
	// four dials a second.
	RetryBackoff    = 25 * time.Millisecond
	MaxRetryBackoff = 250 * time.Millisecond
	// leaderCheckBackoff is the initial delay between dials to a leader that has closed its connections. It doubles
	// after each attempt.
	leaderCheckBackoff = 2 * time.Millisecond
	MaxQueuedRPCs      = 256             // maximum number of requests waiting for Raft's main thread
	inboundIdleTimeout = 5 * time.Minute // how long an accepted Raft connection may be idle
	// progressTimeout is how long a request in flight may make no progress, on either side. Raft's main thread waits
	// for snapshot data, and a sender that has disappeared must not block it.
	progressTimeout = 10 * time.Second
)
