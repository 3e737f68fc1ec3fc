// Package replica runs hashicorp/raft on top of the state machine in package lease.
//
// A [Replica] owns this node's copy of the replicated state, and starts and stops a Raft [Instance] as the node's
// role changes. While the node is the leader, a [LeaderTerm] batches commands from a [Queue] into log entries (group
// commit), stamps each entry with cluster time, and serves linearizable reads after verifying its leadership with a
// quorum. The package also takes snapshots, notifies [Watchers] of changes to resources and claims, and defines the
// replication errors.
//
// Workarounds for hashicorp/raft are referred to by their names in docs/internals/raft-workarounds.md.
package replica
