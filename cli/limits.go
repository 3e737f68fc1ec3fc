package cli

import (
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
)

// The bounds of configuration values. Each is far above sensible use. A typing error then causes an
// error message, and not a machine that hangs.
const (
	maxClusterSize  = bootstrap.MaxSize
	maxVoters       = 7 // more voters make every commit slower and add hardly any safety
	maxSpares       = 10
	maxDrainTimeout = time.Hour
	maxSocketPath   = 103 // bytes; short enough for every system
	maxSocketDir    = 89  // bytes; a socket is made in a directory beside its path, and has a longer one there
)

// The bounds of `sidelock dev`.
const (
	maxDevNodes = 9
	devPortStep = 10 // between the ports of one node and the next
	// devReadyWithin bounds the forming of the group: three nodes on one machine take a few
	// seconds.
	devReadyWithin = 60 * time.Second
	// devStopWithin is how long the nodes may take to stop before they are killed.
	devStopWithin = 15 * time.Second
	// devDrain replaces serve's drain timeout, so that Ctrl-C need not wait for leases.
	devDrain     = time.Second
	devPollEvery = 100 * time.Millisecond
)

// The bounds of commands that ask a sidecar.
const (
	askAgainFor       = time.Second                        // retries of a read; the sidecar itself retries too
	answerWithin      = askAgainFor + 500*time.Millisecond // for what a sidecar answers from memory
	settleWithin      = time.Second                        // for a change of Raft leader, or of members
	settlePollEvery   = 100 * time.Millisecond
	releaseWithin     = 10 * time.Second
	releaseLostWithin = time.Second
	resultWithin      = time.Hour   // for telling the group how a round ended, as long as the client tries
	columnGap         = 2           // between the columns of a table
	minStalled        = time.Second // without a Raft leader, to be shown: the clocks of two leaders may differ
	timeLineWidth     = 60          // characters of the time line of `sidelock show`
	fewRows           = 10          // holders or waiters that are read without a sum
	mostSummed        = 5           // owners, and names, in a sum
	releasesAtOnce    = 32          // forced releases of one command
)

// sameSignalWithin is how long after a signal the same signal is ignored: see secondSignal.
const sameSignalWithin = 100 * time.Millisecond

// The bounds of `sidelock run` and `sidelock elect`.
const (
	sidecarWithin   = 30 * time.Second       // until a sidecar must have started, or a Raft leader exists
	onceTTL         = 5 * time.Minute        // of a round, at most
	maxKillAfter    = 10 * time.Second       // maximum of the default of --kill-after
	lookAfterEvery  = 250 * time.Millisecond // between checks of the permission to signal
	endPollEvery    = 20 * time.Millisecond  // between checks whether an ending command is gone
	stopWithin      = time.Second            // until a stop signal takes effect
	unkillableEvery = 10 * time.Second       // between reports of a process that ignores SIGKILL
	holdersWithin   = time.Second
	failureEvery    = time.Minute // between reports of one kind of failure
)

// The bounds of `sidelock kubernetes-elector`.
const (
	maxElectorAnswer   = 500 * time.Millisecond // maximum time to answer an application
	electorWriteWithin = 5 * time.Second        // for an application to receive it
)
