package peer

import (
	"fmt"
	"time"
)

// This file detects clones of a whole cluster.
//
// A cluster can be cloned along with its disks, for example in a restore drill. The original and the clone then
// each have a quorum, and their nodes have the same IDs. Starting the clone has incremented its boot counts. If the
// two came into contact, rollback detection (incarnation.go) would therefore stop the original, whose boot counts
// are lower.
//
// To prevent this, nodes also track the cluster's epoch, the period during which a quorum has been continuously
// alive. Two nodes that have the same cluster ID but follow leaders of different epochs reject each other.
//
// Different epochs alone do not prove a clone: a node that is elected right after a restart also starts an epoch. The
// side with the younger epoch shuts down only if the tenures of the leaders overlap (raftnode/membership/splitbrain).

// An UptimeEpoch identifies a period in which the cluster has been running continuously. A Raft leader starts a new epoch
// if it knows of none. Nodes keep the epoch only in memory, so it ends when all nodes have stopped.
type UptimeEpoch struct {
	ID        string `json:"id"`
	StartedAt int64  `json:"started_at"`      // Unix milliseconds on the clock of the leader that started it
	HasLeader bool   `json:"has_leader"`      // the node has a Raft leader now; if false, it had one recently
	Tenure    Tenure `json:"tenure,omitzero"` // of the node's latest Raft leader; set only in a hello
}

// A Tenure is a period in which a Raft leader is known to have had the highest term of any leader of its cluster. It is
// relative to the present, so nodes can compare tenures without synchronized clocks. The zero value means unknown.
type Tenure struct {
	SinceElection      time.Duration `json:"since_election"`       // the leader was elected at least this long ago
	SinceQuorumContact time.Duration `json:"since_quorum_contact"` // a quorum followed it at most this long ago
}

// Differs reports whether both epochs are known and differ.
func (e UptimeEpoch) Differs(o UptimeEpoch) bool { return e.ID != "" && o.ID != "" && e.ID != o.ID }

// IsOlder reports whether e started before o. Of two different epochs, exactly one is older.
func (e UptimeEpoch) IsOlder(o UptimeEpoch) bool {
	return e.StartedAt < o.StartedAt || e.StartedAt == o.StartedAt && e.ID < o.ID
}

func clonedClusterMessage(h Hello) string {
	return fmt.Sprintf(
		"%s belongs to a clone of this cluster that has its own Raft leader. To fix: stop the clone, "+
			"or give each of the two clusters its own --cluster-name",
		h.displayName())
}

// isFromClone reports whether the sender of h, which has this cluster's ID, is a copy of a node. That is the case if
// its whole cluster was cloned, or if another live process has its node ID. Such a sender may have been talking to a
// copy of this node. What it remembers about this node therefore does not prove that this node was rolled back.
func (m *Mux) isFromClone(h Hello) bool {
	return m.cfg.Identity().UptimeEpoch.Differs(h.UptimeEpoch) || m.cfg.Registry.isDuplicateProcess(h)
}

// isDuplicateProcess reports whether the node ID in h is in use by another process that is known to be alive.
func (reg *Registry) isDuplicateProcess(h Hello) bool {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	r := reg.entries[h.NodeID]
	return r != nil && r.Incarnation.InstanceID != "" && r.Incarnation.InstanceID != h.Incarnation.InstanceID &&
		r.hasOtherLiveProcess(h.Incarnation.InstanceID)
}
