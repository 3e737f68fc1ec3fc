package peer

import "fmt"

// A whole group can be copied with its disks, for example by a restore drill. Each side then has a
// majority of its own, and all identities are the same. When the two meet, guard 15 would stop the
// side that has been started less often, which is the original. So the nodes of a group also know
// its run: the time since which a majority has been alive. Two live runs of one cluster are copies.
// They refuse each other, and the younger side ends (raftnode/internal/splitbrain).

// Run is an unbroken life of a group. A Raft leader that knows of none begins one. All nodes keep
// it in memory, so it ends when they do.
type Run struct {
	ID    string `json:"id"`
	Began int64  `json:"began"` // in Unix milliseconds, by the clock of the Raft leader that began it
	Led   bool   `json:"led"`   // the node has a Raft leader now; otherwise it had one lately
}

// IsOther reports whether both runs are known and differ.
func (r Run) IsOther(o Run) bool { return r.ID != "" && o.ID != "" && r.ID != o.ID }

// IsOlder reports whether r began before o. Of two different runs, exactly one is the older.
func (r Run) IsOlder(o Run) bool { return r.Began < o.Began || r.Began == o.Began && r.ID < o.ID }

func fromCopy(h Hello) string {
	return fmt.Sprintf(
		"%s is in a copy of this group, which has a Raft leader of its own: stop the copy, or start its sidecars with another --cluster-name",
		h.label())
}

// IsFromCopy reports whether a node of this cluster is in a copy of the group, or is a copy itself.
// Its knowledge of this node is then that of another process.
func (p *Port) IsFromCopy(h Hello) bool {
	return p.cfg.Identity().Run.IsOther(h.Run) || p.cfg.Book.isTwin(h)
}

// isTwin reports whether another process of the node is known to be alive.
func (b *Book) isTwin(h Hello) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.records[h.NodeID]
	return r != nil && r.Life.Instance != "" && r.Life.Instance != h.Life.Instance && r.isAlive(h.Life.Instance)
}
