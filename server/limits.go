package server

import "time"

const (
	// garbagePercent is the garbage collector's target percentage (GOGC), unless GOGC is set. Locks
	// take few pointers, so a collection is cheap.
	garbagePercent = 75

	apiSocketMode   = 0o660 // lets the sidecar's user and group connect to the API's socket
	adminSocketMode = 0o600 // lets only the sidecar's user connect to the admin socket

	// drainNotice is how long a drain may take until the log says what it waits for.
	drainNotice = 300 * time.Millisecond
	// majorityWithin is how long most voters must have been silent until a drain waits no longer.
	majorityWithin = 5 * time.Second

	// leaveTimeout is how long an ephemeral node waits at shutdown until a spare has taken its
	// place.
	leaveTimeout   = 15 * time.Second
	requestTimeout = 2 * time.Second // how long shutdown waits for requests under way
	// closeTimeout is how long shutdown waits for the node to hand over Raft leadership and to
	// close.
	closeTimeout = 5 * time.Second
	// fatalGrace is how long after a fatal error the process exits, even if the orderly shutdown
	// hangs.
	fatalGrace = 2 * time.Second

	// readyPoll is how often the node's readiness is checked, until it is ready.
	readyPoll = 50 * time.Millisecond
)
