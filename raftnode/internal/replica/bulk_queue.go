package replica

import "github.com/sidelock/sidelock/lease"

// QueueOptions controls how a command is scheduled in a [Queue].
type QueueOptions struct {
	Priority bool // the command may use the reserved capacity
	Large    bool // the command writes a large value and may be overtaken
	// Lock names the lock whose value the command writes or whose grant it releases. The command never overtakes an
	// earlier write to that lock's value, because a client may write a value and release the lock without waiting in
	// between. A command that terminates a whole lease does overtake writes; otherwise it, and everything queued
	// behind it, would have to wait for the writes to all locks.
	Lock string
}

// QueueOptionsFor returns the queue options for a command.
func QueueOptionsFor(c *lease.Command) QueueOptions {
	r := QueueOptions{Priority: HasPriority(c.Op), Large: c.Write != nil && len(c.Write.Data) > largeValueBytes}
	switch c.Op {
	case lease.OpStore, lease.OpRelease, lease.OpForceRelease, lease.OpDisconnect:
		r.Lock = c.Name
	case lease.OpAcquire:
		if c.Write != nil {
			r.Lock = c.Name
		}
	}
	return r
}

// bulkQueue is a FIFO queue of large value writes and of the commands that must not overtake them. A log entry
// carries at most one large value. While other commands are waiting, up to maxOvertakes entries may overtake it.
type bulkQueue struct {
	waiting   []*Proposal
	bytes     int
	locks     map[string]int // number of queued commands per lock; later ones must queue behind them
	overtaken int            // number of entries that have overtaken the first write
}

func (l *bulkQueue) push(p *Proposal) {
	l.waiting = append(l.waiting, p)
	l.locks[p.opts.Lock]++
	l.bytes += len(p.Command)
}

// next removes and returns the next large write, along with the commands that were only waiting for it. It returns
// nil if other commands should overtake the write.
func (l *bulkQueue) next(othersWaiting bool) (batch []*Proposal) {
	if len(l.waiting) == 0 {
		return nil
	}
	if othersWaiting && l.overtaken < maxOvertakes {
		l.overtaken++
		return nil
	}
	l.overtaken = 0
	hasLarge, size := false, 0
	for len(l.waiting) > 0 && !(hasLarge && l.waiting[0].opts.Large) && len(batch) < maxBatchCommands/2 && size < maxBatchBytes/2 {
		p := l.waiting[0]
		l.waiting = l.waiting[1:]
		l.bytes -= len(p.Command)
		if l.locks[p.opts.Lock]--; l.locks[p.opts.Lock] == 0 {
			delete(l.locks, p.opts.Lock)
		}
		if p.Claim() {
			batch, size = append(batch, p), size+len(p.Command)
			hasLarge = hasLarge || p.opts.Large
		}
	}
	return batch
}
