package replica

import (
	"math/rand/v2"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// snapshotPolicy decides when a snapshot is due and how many entries to retain behind it for lagging followers. raft
// only limits the number of trailing entries, but some entries are a thousand times larger than others, so before
// each snapshot Replica.reloadTrailingLogs sets that number to what fits in trailingBytes. Only the goroutine that
// applies entries uses a snapshotPolicy.
type snapshotPolicy struct {
	sizes [trailingLogs]uint32 // ring buffer of the most recent entry sizes
	next  int

	// Work applied since the start or the last snapshot, less the allowance that reset grants.
	bytes, commands int
}

// add records an applied entry, and reports whether that entry makes a snapshot due. The limit on bytes
// bounds the size of the log. The limit on commands bounds the time to replay it after a restart.
func (r *snapshotPolicy) add(size, commands int) (due bool) {
	r.sizes[r.next] = uint32(size)
	r.next = (r.next + 1) % len(r.sizes)
	wasDue := r.isDue()
	r.bytes, r.commands = r.bytes+size, r.commands+commands
	return r.isDue() && !wasDue
}

func (r *snapshotPolicy) isDue() bool {
	return r.bytes >= snapshotBytes || r.commands >= snapshotCommands
}

// reset restarts the count after a snapshot of a state with the given number of rows. A larger state allows more
// commands, which keeps the snapshot cost per command constant. Both limits get up to 25% of random jitter so that
// the nodes do not all take a snapshot at the same time.
func (r *snapshotPolicy) reset(rows int) {
	r.bytes, r.commands = -rand.IntN(snapshotBytes/4), -rows-rand.IntN(snapshotCommands/4)
}

// countCommands returns the work that an entry causes. A batch of renewals counts once per lease.
func countCommands(e *lease.Entry) (n int) {
	for i := range e.Commands {
		n += max(1, len(e.Commands[i].Renewals))
	}
	return n
}

// trailingEntries returns how many of the last entries fit into trailingBytes; at least one.
func (r *snapshotPolicy) trailingEntries() uint64 {
	total := uint64(0)
	for n := range len(r.sizes) {
		total += uint64(r.sizes[(r.next-1-n+2*len(r.sizes))%len(r.sizes)])
		if total > trailingBytes {
			return uint64(max(n, 1))
		}
	}
	return trailingLogs
}

// reloadTrailingLogs sets how many entries raft retains behind the next snapshot.
func (r *Replica) reloadTrailingLogs(keep uint64) {
	m := r.Instance()
	if m == nil {
		return
	}
	m.reload(r.cfg.Log, func(c *raft.ReloadableConfig) { c.TrailingLogs = min(keep, m.config.TrailingLogs) })
}
