package bootstrap

import "time"

const (
	// MaxUnion is the maximum number of candidate addresses during bootstrap. A node that learns of more reports the
	// overflow, which blocks the bootstrap.
	MaxUnion   = 256
	MaxSize    = 64   // maximum cluster size; far fewer nodes are voters
	MaxMembers = 1024 // maximum number of members in a Status

	// DefaultStabilityWindow is how long the candidates must agree before a node promises. A running cluster must
	// discover new nodes within this time.
	DefaultStabilityWindow = 2 * time.Second
	PollInterval           = 100 * time.Millisecond // delay between rounds of probes
	MaxPollInterval        = time.Second            // delay between rounds while nothing changes
	PollBackoffThreshold   = 10 * time.Second       // time without change before MaxPollInterval applies
	DefaultProbeTimeout    = time.Second            // limits one probe
	// AddressTTL is how long an address remains a candidate after it was last reported. It then remains in other
	// nodes' unions for the same time again. The delay covers addresses that drop out of one discovery result and
	// return in the next. Addresses must expire eventually; otherwise a node once seen at a wrong address would block
	// the bootstrap until all nodes restart.
	AddressTTL = 15 * time.Second

	LogInterval = time.Second // minimum time between log messages about waiting

	maxConcurrentProbes = 32 // per round
)
