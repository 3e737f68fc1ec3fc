// Package splitbrain decides what another group is to the group of this node. It has no I/O, no clock
// and no log: package membership finds the facts, and acts on the verdict.
package splitbrain

import (
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// Verdict is what the group of a node that answers is to the group of this node.
type Verdict string

// The verdicts. The last four end this node, or make an agent leave its group.
const (
	Same      Verdict = "same"
	Unrelated Verdict = "unrelated"
	Ask       Verdict = "ask"     // look for the survivor, then decide again
	Wait      Verdict = "wait"    // decide again later
	Copy      Verdict = "copy"    // all disks of this group were copied: the copy ends
	Stray     Verdict = "stray"   // recovered from a copied directory of this group, which continues
	Unnamed   Verdict = "unnamed" // perhaps the successor: without a cluster name, an operator decides

	Successor Verdict = "successor" // has taken the place of this group
	Original  Verdict = "original"  // this group is the copy
	Rival     Verdict = "rival"     // works, and this group was recovered without need
	Ended     Verdict = "ended"     // no group answers, and this one cannot return
)

// The times after which a node draws a conclusion from silence.
const (
	// Patience is how long a node waits for its Raft leader, its members or the survivor before it
	// gives them up for another group. An election or a restart takes less.
	Patience = 10 * time.Second
	// EphemeralAfter is how long a group waits for a silent member without a permanent disk, and an
	// agent for a group of such members.
	EphemeralAfter = time.Minute
	AskTimeout     = 500 * time.Millisecond // for the answers of others before a node decides
	// AdmissionTimeout is how long a node waits to be taken in. The group may have lost its majority.
	AdmissionTimeout = 30 * time.Second
	// CopyConfirmed is how long a node meets an older copy of its group before it ends. A node that was
	// cut off while its group began a new run forgets the old run sooner.
	CopyConfirmed = 4 * time.Second

	leaderProven = 1500 * time.Millisecond // by an answer of the Raft leader
	// runSettles is how long a node keeps a new run to itself. All nodes of the group that knew the
	// run before have then lost its leader.
	runSettles = 2 * leaderProven
	runKept    = runSettles + CopyConfirmed - time.Second // by a node without a Raft leader
)

// Tell returns what a node tells its peers about the run of its group, which it has known for a time.
// silence is the time since the Raft leader last answered.
func Tell(r peer.Run, known, silence time.Duration) peer.Run {
	if known < runSettles || silence > runKept {
		return peer.Run{}
	}
	r.Led = silence < leaderProven
	return r
}

// Facts are what a node knows about its group and another one, beside their identities.
type Facts struct {
	Recovered bool // this node was recovered, and its group has had no Raft leader since
	Alone     bool // this node is the only member of its group
	Agent     bool // this node is an agent of its group
	Bound     bool // this agent has a log or a promise of its group
	Ephemeral bool // no member of the group has a permanent disk

	Led        bool          // the group of this node has a Raft leader
	Leaderless time.Duration // since this node last had a Raft leader
	Silent     time.Duration // since a member of the group last answered

	OtherLed bool          // the other group has a Raft leader
	Only     bool          // no third group answers
	Met      time.Duration // since the other group was first met, in a row
	Last     Verdict       // the verdict before

	// The survivor is the node whose directory was recovered. It was copied if the survivor is still
	// alive in the group that was replaced.
	Asked          bool // this node has looked for the survivor
	Survivor       bool // the survivor is alive there
	SurvivorSilent time.Duration
}

// Decide returns what the group of other is to own, this node's. If other has no cluster, no other
// group answers.
func Decide(own, other peer.Identity, f Facts) Verdict {
	hasReplaced := slices.Contains(own.Ancestors, other.ClusterID) && f.OtherLed && f.Alone
	switch {
	case other.ClusterID == "":
		return f.alone()
	case other.ClusterID == own.ClusterID:
		return compareRuns(own.Run, other.Run, f.Met)
	case f.Recovered && f.OtherLed:
		return Rival
	case slices.Contains(other.Ancestors, own.ClusterID):
		return f.replaced()
	case hasReplaced && !f.Asked:
		return Ask
	case hasReplaced && f.Survivor:
		return Rival // if this group had other members, they would have its grants, and continue
	case !f.Agent || f.Led || !f.Only || f.Silent < Patience:
		return Unrelated
	case other.ClusterName == "" || other.ClusterName != own.ClusterName:
		return Unnamed // another deployment can have taken over an address
	}
	return Successor
}

// compareRuns compares the runs of two nodes of one cluster. If both groups are alive, the younger one
// ends.
func compareRuns(own, other peer.Run, met time.Duration) Verdict {
	switch {
	case !own.IsOther(other):
		return Same
	case other.Led && own.IsOlder(other):
		return Copy
	case other.Led && met >= CopyConfirmed:
		return Original
	}
	return Wait
}

// replaced decides about a group that claims to have replaced this one by a recovery.
func (f *Facts) replaced() Verdict {
	switch {
	case f.Last == Stray:
		return Stray
	case !f.Asked:
		return Ask
	case f.Survivor && f.Led:
		return Stray
	case !f.Led && f.Leaderless < Patience, f.SurvivorSilent <= Patience:
		return Wait
	}
	return Successor
}

// alone decides what becomes of this node if no other group answers. An agent must not lead new nodes
// to a lost group for ever. It stays if it can become a member again, or if members rely on its
// promise.
func (f *Facts) alone() Verdict {
	if f.Agent && !f.Bound && f.Ephemeral && !f.Led && f.Silent >= EphemeralAfter {
		return Ended
	}
	return Same
}
