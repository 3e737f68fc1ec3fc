package peer

import "fmt"

// A whole cluster can be cloned along with its disks, for example in a restore drill. Each side then has its own
// quorum, and all identities are the same. When the two come into contact, rollback detection would stop the side
// with the lower boot counts, which is the original. The nodes therefore also track the cluster's epoch, the period
// during which a quorum has been continuously alive. Two live epochs of one cluster are clones of each other. They
// reject each other, and the younger side shuts down (raftnode/internal/splitbrain).

// An Epoch identifies a period in which the cluster has been running continuously. A Raft leader starts one if none
// is known. Nodes keep it only in memory, so it lasts until they have all stopped.
type Epoch struct {
	ID        string `json:"id"`
	StartedAt int64  `json:"started_at"` // Unix milliseconds on the clock of the leader that started it
	HasLeader bool   `json:"has_leader"` // the node has a Raft leader now; if false, it had one recently
}

// Differs reports whether both epochs are known and differ.
func (e Epoch) Differs(o Epoch) bool { return e.ID != "" && o.ID != "" && e.ID != o.ID }

// IsOlder reports whether e started before o. Of two different epochs, exactly one is older.
func (e Epoch) IsOlder(o Epoch) bool {
	return e.StartedAt < o.StartedAt || e.StartedAt == o.StartedAt && e.ID < o.ID
}

func clonedClusterMessage(h Hello) string {
	return fmt.Sprintf(
		"%s belongs to a clone of this cluster that has its own Raft leader: stop the clone, "+
			"or start its sidecars with a different --cluster-name",
		h.label())
}

// IsFromClone reports whether a node with this cluster's ID belongs to a clone of the cluster or is itself a copy. In
// that case, what it knows about this node refers to a different process.
func (p *Mux) IsFromClone(h Hello) bool {
	return p.cfg.Identity().Epoch.Differs(h.Epoch) || p.cfg.Registry.isDuplicate(h)
}

// isDuplicate reports whether another process of the node is known to be alive.
func (reg *Registry) isDuplicate(h Hello) bool {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	r := reg.entries[h.NodeID]
	return r != nil && r.Incarnation.Instance != "" && r.Incarnation.Instance != h.Incarnation.Instance && r.hasOtherLiveProcess(h.Incarnation.Instance)
}
