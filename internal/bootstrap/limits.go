package bootstrap

import "time"

const (
	// MaxUnion is the maximum number of candidate addresses of a forming group. A node that hears
	// of more reports it, and no group forms.
	MaxUnion   = 256
	MaxSize    = 64   // the maximum cluster size. Far fewer nodes vote.
	MaxMembers = 1024 // the maximum number of members in a status

	// DefaultStableFor is how long nothing may change before a promise. A running group must find new
	// nodes within this time.
	DefaultStableFor    = 2 * time.Second
	PollEvery           = 100 * time.Millisecond // the pause between two rounds of probes
	MaxPoll             = time.Second            // the same while nothing changes
	PatientAfter        = 10 * time.Second       // without a change, the pause becomes MaxPoll
	DefaultProbeTimeout = time.Second            // of one probe
	// ForgetAfter is how long an address that no node reports any more stays among the
	// candidates. It then stays as long again in the unions of others. An address that is missing
	// in one answer of discovery may be back in the next. But addresses must expire: otherwise a
	// node that was once seen at a wrong address would keep a group from forming until all nodes
	// restart.
	ForgetAfter = 15 * time.Second

	LogEvery = time.Second // the minimum time between two log lines with reasons for waiting

	probesAtOnce = 32 // the maximum number of concurrent probes in one round
)
