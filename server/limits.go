package server

import "time"

const (
	// gcPercent is the garbage collection target percentage used unless GOGC is set. Lock state contains few
	// pointers, so collections are cheap.
	gcPercent = 75

	apiSocketMode   = 0o660 // lets the sidecar's user and group connect to the API's socket
	adminSocketMode = 0o600 // lets only the sidecar's user connect to the admin socket

	// drainLogDelay is how long a drain runs before it logs what it is waiting for. It is also the interval at which
	// the drain checks for quorum loss.
	drainLogDelay = 300 * time.Millisecond
	// quorumLossTimeout is how long a quorum must have been unreachable before a drain gives up.
	quorumLossTimeout = 5 * time.Second

	// leaveTimeout is how long an ephemeral node waits at shutdown for a non-voter to replace it.
	leaveTimeout        = 15 * time.Second
	httpShutdownTimeout = 2 * time.Second // how long shutdown waits for in-flight requests
	// closeTimeout is how long shutdown waits for the node to transfer Raft leadership and close.
	closeTimeout = 5 * time.Second
	// fatalExitTimeout is how long after a fatal error the process exits, even if the graceful shutdown hangs.
	fatalExitTimeout = 2 * time.Second

	// readyPollInterval is how often the node's readiness is checked during startup.
	readyPollInterval = 50 * time.Millisecond
)
