package locks

import "time"

const (
	unlimitedWait      = 10 * 365 * 24 * time.Hour // stands for an indefinite wait in a queue
	startTimeout       = 5 * time.Second           // limits a command submitted with Start
	withdrawTimeout    = 10 * time.Second          // limits withdrawing a disconnected caller's acquire
	detachTimeout      = time.Second               // limits closing a hold without releasing its lease
	renewCheckInterval = 250 * time.Millisecond    // how often the renewer checks for due leases
	renewTimeout       = 3 * time.Second           // limits one batch of renewals
	maxRenewInterval   = 15 * time.Second          // keeps the deduplication session alive despite long TTLs
	idlePollInterval   = 250 * time.Millisecond    // how often AwaitIdle counts claims

	sweepInterval    = 5 * time.Second // how often expired leaderships are removed
	maxResponseDelay = time.Minute     // upper bound on the delay of a response
)
