// Package peer implements the network layer between the nodes of a cluster. It multiplexes Raft traffic, forwarded
// commands, event streams and probes over one port. Package rafttransport implements the Raft transport on top of it.
//
// Every connection starts with a [Hello], which contains the caller's identity, its cluster, and the ID of the node
// that it wants to reach. The [Mux] verifies the hello before it passes the connection to a handler. It rejects
// callers from other clusters and connections that are meant for another node. The second check is needed because
// hashicorp/raft does not verify which node responds at an address. A node that took over the address of another
// could otherwise vote once for each of them.
//
// The [Registry] resolves a node ID to host:port on every dial, so a node can move without a membership change.
package peer
