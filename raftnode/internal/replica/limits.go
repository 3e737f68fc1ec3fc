package replica

import "time"

const (
	maxBatchCommands  = 1024                  // commands per log entry
	maxBatchBytes     = 256 << 10             // command bytes per log entry
	largeValueBytes   = 1 << 10               // writes of larger values may be overtaken
	maxOvertakes      = 3                     // entries that may overtake a large write
	maxBulkQueueBytes = 4 << 20               // total size of the bulk queue
	queueLimit        = 8192                  // queued commands before further ones are rejected
	queueReserve      = 8192                  // extra capacity for priority commands
	retryBackoff      = 20 * time.Millisecond // between attempts, unless the leader changes sooner
)

// maxElectionTimeout caps the election timeout on a slow disk, so that one slow write cannot delay the next election
// for long.
const maxElectionTimeout = 6 * time.Second

// Limits and timing of the log.
const (
	snapshotBytes     = 128 << 20              // log bytes that trigger a snapshot, plus up to 25% jitter
	snapshotCommands  = 1 << 18                // commands that trigger a snapshot; see snapshotPolicy.reset
	trailingBytes     = 64 << 20               // log bytes retained behind a snapshot
	trailingLogs      = 4096                   // log entries retained behind a snapshot
	maxAppendEntries  = 64                     // log entries per request to a follower
	maxInFlight       = 1                      // log entries proposed but not yet applied
	smallBatchSize    = 2                      // the leader does not linger after batches this small
	lingerTimeout     = 400 * time.Microsecond // wait for a batch to reach the size of recent ones
	yieldTimeout      = 3 * time.Millisecond   // wait for a client's next command to overtake a large write
	maxClockStep      = 500 * time.Millisecond // largest advance of cluster time between two clock readings
	diskStallTimeout  = 2 * time.Second        // how long cluster time advances while waiting for the disk
	clockReadInterval = 250 * time.Millisecond // longest gap between clock readings while a deadline is pending
	tickInterval      = 5 * time.Second        // longest gap between log entries while a deadline is pending
	idleTickInterval  = time.Hour              // the same without leases; bounds the retention time lost in a failover
	enqueueTimeout    = 2 * time.Second        // wait for raft to accept an entry
	commitTimeout     = time.Second            // how soon raft resends the commit index when idle
	commitNotifyDelay = 10 * time.Millisecond  // idle time before the leader sends the commit index itself
)

// Snapshot settings. They are variables so that the upgrade test can lower them.
var (
	snapshotInterval  = 10 * time.Second // how often raft checks whether a snapshot is due
	snapshotThreshold = uint64(8192)     // log entries that trigger a snapshot
)
