package chaos

import "time"

// The timeouts are generous because they do not measure anything. They only turn a hang into a test failure.
const (
	buildTimeout     = 5 * time.Minute
	bootstrapTimeout = 60 * time.Second       // from the first start until all nodes are ready
	leaderTimeout    = 30 * time.Second       // until a node reports that it is the leader
	stopTimeout      = 40 * time.Second       // from SIGTERM until the process exits
	requestTimeout   = 60 * time.Second       // default for one request
	probeTimeout     = 2 * time.Second        // one request to a process in any state
	pollInterval     = 25 * time.Millisecond  // initial polling interval
	maxPollInterval  = 100 * time.Millisecond // limit of the polling backoff
	slowPollInterval = 250 * time.Millisecond // for checks that start a process

	maxParallelSubtests = 4        // per shared cluster
	logTailLines        = 60       // printed per node when a test fails
	maxResponseBytes    = 16 << 20 // per response body
)
