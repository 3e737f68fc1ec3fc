// Package rafttransport carries the RPCs of hashicorp/raft over the peer port, a [peer.Mux].
//
// [Transport] implements raft.Transport on top of the Mux. Its rpcSender makes requests to peers, and its rpcInbox
// passes requests from peers to Raft. wire.go defines the messages, which also carry cluster time and probes.
//
// Both halves work around bugs found in hashicorp/raft v1.7.3, and each workaround has a test that fails without it:
//   - inbox.go: Heartbeats never race with the main thread, but still get a response while it waits for the disk
//     (hashicorp/raft #695). Votes depend on term and log, not on the voter's configuration.
//   - append_entries.go: The commit index in a request never exceeds the entries sent with it. Requests are
//     numbered so that their responses can confirm leadership. Failed requests are retried quickly, because raft's
//     own backoff grows to 10 s. Nothing is sent while this node's disk hangs. Pipelining is disabled
//     (hashicorp/raft #612).
//   - install_snapshot.go: A snapshot is not installed over entries that the log already has, and committed entries
//     are not compared again.
//
// Call peer.Listen, New, raft.NewRaft and Transport.BindRaft, in that order.
package rafttransport
