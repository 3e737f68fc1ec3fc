package chaos

import "time"

// The timeouts of this package. They are generous, because they measure nothing: they only turn an
// event that never happens into a failure.
const (
	buildWithin  = 5 * time.Minute
	formWithin   = 60 * time.Second       // from the first process to the last one's readiness
	leaderWithin = 30 * time.Second       // until a node reports that it leads
	stopWithin   = 40 * time.Second       // from SIGTERM to the end of a process
	askWithin    = 60 * time.Second       // one request, unless the test says otherwise
	probeWithin  = 2 * time.Second        // one request to a process in any state
	pollEvery    = 25 * time.Millisecond  // between the first tries
	longestPoll  = 100 * time.Millisecond // between later tries
	lookEvery    = 250 * time.Millisecond // between tries that start a process

	atOnceTogether = 4        // subtests on one group
	shownLogLines  = 60       // of each process, when a test fails
	maxAnswer      = 16 << 20 // bytes of one answer
)
