package replica

import (
	"math/rand/v2"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// retention decides when a snapshot is due, and how many entries stay in the log behind a snapshot, for followers that lag.
// raft bounds only their number, but some are a thousand times larger than others. So Replica.trim
// sets that number before each snapshot, to what fits into trailingBytes. Only the goroutine that
// applies entries uses retention.
type retention struct {
	sizes [trailingLogs]uint32 // of the last entries, as a ring
	next  int

	// Work applied since the start or the last snapshot, less the allowance that reset grants.
	bytes, commands int
}

// add records an applied entry, and reports whether that entry makes a snapshot due. The limit on bytes
// bounds the size of the log. The limit on commands bounds the time to replay it after a restart.
func (r *retention) add(size, commands int) (due bool) {
	r.sizes[r.next] = uint32(size)
	r.next = (r.next + 1) % len(r.sizes)
	wasDue := r.isDue()
	r.bytes, r.commands = r.bytes+size, r.commands+commands
	return r.isDue() && !wasDue
}

func (r *retention) isDue() bool { return r.bytes >= snapshotBytes || r.commands >= snapshotCommands }

// reset starts counting after a snapshot of a state with the given number of rows. A large state allows
// more commands, so that the cost of snapshots per command stays constant. Both limits also get up to a
// quarter more at random, so that the nodes do not all write a snapshot at once.
func (r *retention) reset(rows int) {
	r.bytes, r.commands = -rand.IntN(snapshotBytes/4), -rows-rand.IntN(snapshotCommands/4)
}

// countCommands returns the work that an entry causes. A batch of renewals counts once per lease.
func countCommands(e *lease.Entry) (n int) {
	for i := range e.Commands {
		n += max(1, len(e.Commands[i].Renewals))
	}
	return n
}

// keep returns how many of the last entries fit into trailingBytes; at least one.
func (r *retention) keep() uint64 {
	total := uint64(0)
	for n := range len(r.sizes) {
		total += uint64(r.sizes[(r.next-1-n+2*len(r.sizes))%len(r.sizes)])
		if total > trailingBytes {
			return uint64(max(n, 1))
		}
	}
	return trailingLogs
}

// trim tells raft how many entries to keep after the next snapshot.
func (r *Replica) trim(keep uint64) {
	m := r.Member()
	if m == nil {
		return
	}
	m.reload(r.cfg.Log, func(c *raft.ReloadableConfig) { c.TrailingLogs = min(keep, m.config.TrailingLogs) })
}
