// Package store manages the data directory of a node:
//
//	lock             locked while a process uses the directory; contains its PID
//	membership.json  the node ID, its bootstrap promise and the cluster that it
//	                 joined; created with the directory
//	peers.json       the last known addresses and progress of peers; safe to lose
//	log/             the Raft log, and the revision of raft.db (package wal)
//	raft.db          Raft's term and vote, and the boot count (raft-boltdb)
//	snapshots/       Raft snapshots, each a directory with meta.json and state.bin
//
// The node ID, which is also the Raft server ID, is generated together with the directory. A node that has lost its
// disk therefore returns as a new member, and cannot vote under an ID whose log it no longer has. For the same
// reason, Open rejects a directory in which any part is missing, corrupt, older than the other parts, or from
// another node. The error says how to fix the problem; Open itself never attempts a repair. See "Wiped node" in
// docs/internals/design.md. This package refers to the workarounds of docs/internals/raft-workarounds.md by name.
//
// A later release can add fields to the JSON files and to the record in raft.db without preventing a downgrade:
//   - An earlier release ignores unknown fields and drops them when it rewrites the file, so a new field must be
//     safe to lose. The later release has to accept files without the field anyway, since earlier releases write
//     them.
//   - If it is unsafe to ignore a new field, the later release must write a higher format version while the field
//     is set. An earlier release rejects such a file, with an error that names the release that wrote it.
//
// Start with [Open], and pass the results of [Dir.RaftStores] and [Dir.Snapshots] to hashicorp/raft. [OpenOffline]
// opens the directory of a stopped node, and [Dir.Recover] turns it into a single-node cluster.
package store
