package locks

import "time"

const (
	noLimit          = 10 * 365 * 24 * time.Hour // for a wait in a queue
	startTimeout     = 5 * time.Second           // for a command that Start has begun
	withdrawTimeout  = 10 * time.Second          // for withdrawing an acquire whose caller has disconnected
	detachTimeout    = time.Second               // for a hold to end without releasing its lease
	renewCheckEvery  = 250 * time.Millisecond    // the renewer looks for leases that are due
	renewTimeout     = 3 * time.Second           // for one batch of renewals
	maxRenewInterval = 15 * time.Second          // also for long leases: the sidecar's session must not expire
	countPlacesEvery = 250 * time.Millisecond    // while AwaitIdle waits

	removeExpiredEvery = 5 * time.Second // expired leaderships are removed
	maxAnswerDelay     = time.Minute     // no answer arrives later than this
)
