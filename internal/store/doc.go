// Package store manages the data directory of a node:
//
//	lock             locked while a process uses the directory; contains its PID
//	membership.json  the node ID, its bootstrap promise and the cluster that it
//	                 joined; created with the directory
//	peers.json       the last known addresses of peers; safe to lose
//	log/             the Raft log (package wal)
//	raft.db          Raft's term and vote, and the boot count (raft-boltdb)
//	snapshots/       Raft snapshots, each a directory with meta.json and state.bin
//
// The node ID in the directory is the Raft server ID, so a node that has lost its disk returns as a new member and
// cannot vote on the basis of a log that it no longer has. For the same reason, Open rejects a directory in which any
// part is missing, corrupt, older than the others, or from another node. The error includes a remedy. Open never
// guesses at a repair.
//
// A later release can add fields to the JSON files and to the record in raft.db without preventing a downgrade:
//   - A release ignores unknown fields and drops them when it rewrites the file, so a new field must be safe to lose.
//     A later release has to handle files without the field anyway, since earlier releases write them.
//   - If an earlier release must not run without a field, the file is given a higher format version while the field
//     is set. Open rejects such a file with an error that names the release that wrote it.
//
// Start with [Open], and pass the results of [Dir.RaftStores] and [Dir.Snapshots] to hashicorp/raft. [OpenOffline]
// opens the directory of a stopped node, and [Dir.Recover] turns it into a single-node cluster.
package store
