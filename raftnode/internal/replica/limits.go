package replica

import "time"

const (
	maxBatchCommands = 1024                  // in one log entry
	maxBatchBytes    = 256 << 10             // of commands in one log entry
	largeValue       = 1 << 10               // bytes; a larger value of a lock lets other commands pass
	maxPassed        = 3                     // log entries that pass a large value while other commands wait
	laneBytes        = 4 << 20               // of large values that wait to be proposed
	queueLimit       = 8192                  // commands that wait to be proposed; the queue refuses further ones
	queueReserve     = 8192                  // additional room for commands with priority
	retryPause       = 20 * time.Millisecond // between tries of a request, unless the Raft leader changes sooner
)

// maxElection is the longest election timeout for a slow disk. One slow write must not delay the next
// election for long.
const maxElection = 6 * time.Second

// Bounds of the log.
const (
	snapshotBytes    = 128 << 20              // of log entries after which a snapshot is due, and up to a quarter more
	snapshotCommands = 1 << 18                // after which a snapshot is due, see retention.reset
	trailingBytes    = 64 << 20               // of log entries kept behind a snapshot
	trailingLogs     = 4096                   // log entries kept behind a snapshot
	maxAppendEntries = 64                     // log entries in one request to a follower
	maxInFlight      = 1                      // log entries proposed and not yet applied
	fewCommands      = 2                      // in the last batches, for which the next one does not wait
	gatherTime       = 400 * time.Microsecond // for a batch to become as large as the last ones
	yieldTime        = 3 * time.Millisecond   // for a client that was just answered to pass a large value
	maxLeap          = 500 * time.Millisecond // of cluster time, between two looks at the clock
	slowWait         = 2 * time.Second        // for the disk, during which cluster time goes on
	lookEvery        = 250 * time.Millisecond // the longest pause between two looks while a deadline is pending
	tickEvery        = 5 * time.Second        // the same between two log entries
	idleTickInterval = time.Hour              // between entries without leases; bounds the time that retention loses in a failover
	enqueueTimeout   = 2 * time.Second        // for raft to take an entry
	commitTimeout    = time.Second            // until raft repeats the commit index to a follower of an idle leader
	commitPause      = 10 * time.Millisecond  // without entries, until the leader sends the commit index itself
)

// Bounds of the log that the test of upgrades lowers.
var (
	snapshotInterval  = 10 * time.Second // between two checks whether a snapshot is due
	snapshotThreshold = uint64(8192)     // log entries after which one is
)
