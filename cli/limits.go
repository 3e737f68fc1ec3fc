package cli

import (
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
)

// Upper bounds for configuration values. They are far above any sensible setting, and exist so that a typo produces
// an error message instead of hanging the machine.
const (
	maxClusterSize  = bootstrap.MaxSize
	maxVoters       = 7 // more voters slow down every commit and add little safety
	maxNonVoters    = 10
	maxDrainTimeout = time.Hour
	maxSocketPath   = 103 // in bytes; short enough for every system
	maxSocketDir    = 89  // in bytes; a socket is first created at a longer path in a sibling directory
)

// Limits and timing of `sidelock dev`.
const (
	maxDevNodes = 9
	devPortStep = 10 // offset between the ports of consecutive nodes
	// devReadyTimeout bounds the cluster bootstrap, which takes a few seconds for three nodes on one machine.
	devReadyTimeout = 60 * time.Second
	// devStopTimeout is how long the nodes may take to shut down before they are killed.
	devStopTimeout = 15 * time.Second
	// devDrainTimeout overrides serve's drain timeout so that Ctrl-C does not wait for leases.
	devDrainTimeout = time.Second
	devPollInterval = 100 * time.Millisecond
)

// Limits and timing of the commands that query a sidecar.
const (
	readRetryTimeout      = time.Second                             // the sidecar also retries internally
	localReadTimeout      = readRetryTimeout + 500*time.Millisecond // for requests that a sidecar serves from memory
	stabilizeTimeout      = time.Second                             // for a leader or membership change to complete
	stabilizePollInterval = 100 * time.Millisecond
	releaseTimeout        = 10 * time.Second
	lostReleaseTimeout    = time.Second
	roundResultTimeout    = time.Hour   // for reporting a round's result; as long as the client retries
	columnGap             = 2           // spaces between table columns
	minReportedStall      = time.Second // shortest leaderless period shown; leaders' clocks may differ
	timelineWidth         = 60          // in characters, for `sidelock show`
	maxDetailRows         = 10          // holders or waiters listed without a summary
	maxSummaryKeys        = 5           // owners or names listed in a summary
	maxConcurrentReleases = 32          // forced releases in flight per command
)

// duplicateSignalWindow is how long a repeat of the same signal is ignored; see awaitSecondSignal.
const duplicateSignalWindow = 100 * time.Millisecond

// Limits and timing of `sidelock run` and `sidelock elect`.
const (
	sidecarWaitTimeout       = 30 * time.Second       // for a sidecar to start or a Raft leader to be elected
	maxDefaultRoundTTL       = 5 * time.Minute        // upper bound on a round's default TTL
	maxKillAfter             = 10 * time.Second       // upper bound on the default --kill-after
	superviseInterval        = 250 * time.Millisecond // between checks of signal permission and of renewal
	exitPollInterval         = 20 * time.Millisecond  // between checks for a terminating command's exit
	suspendTimeout           = time.Second            // for a stop signal to take effect
	unkillableReportInterval = 10 * time.Second       // between reports of a process that survives SIGKILL
	holderLookupTimeout      = time.Second
	failureReportInterval    = time.Minute // between reports of the same kind of failure
)

// Timeouts of `sidelock kubernetes-elector`.
const (
	maxElectorResponseTimeout = 500 * time.Millisecond // for computing a response
	electorWriteTimeout       = 5 * time.Second        // for the application to read it
)
