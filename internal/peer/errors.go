package peer

import (
	"errors"
	"fmt"
	"slices"
)

// ErrClosed is returned by operations on a closed Mux or Transport.
var ErrClosed = errors.New("peer port is closed")

// ErrStoreStalled is returned instead of sending AppendEntries while this node's own log write has been running for
// longer than StoreStallTimeout.
var ErrStoreStalled = errors.New("local log write is stalled; giving up leadership: check this node's disk")

// ErrCommitStalled is returned instead of sending AppendEntries and vote requests while this node yields leadership
// to other voters. See commitMonitor.
var ErrCommitStalled = errors.New("the other voters respond, but no quorum accepts log entries from this node: yielding " +
	"Raft leadership to another voter; check the network between them, especially its MTU")

// ErrNoAddress is returned by Mux.Dial if the registry has no address for the node. To find the node, probe the
// addresses from discovery and then call Registry.SetEndpoint.
var ErrNoAddress = errors.New("no address is known")

// HelloError reports that a connection was rejected during the hello exchange.
type HelloError struct {
	Address         string
	Code            Code
	Message         string // human-readable cause and remedy
	Peer            Hello  // the responder; may be empty if it could not read the hello
	RejectedLocally bool   // this node rejected the responder, rather than the reverse
}

func (e *HelloError) Error() string {
	if e.RejectedLocally {
		return fmt.Sprintf("rejected peer %s: %s (%s)", e.Address, e.Message, e.Code)
	}
	return fmt.Sprintf("peer %s rejected the connection: %s (%s)", e.Address, e.Message, e.Code)
}

// foreignClusterMessage returns the error message, including the remedy, for two nodes of different clusters. If a
// recovery has replaced one cluster with the other, the member of the old cluster must rejoin as a new node: it is
// unaware of the recovery and must not participate with its old log.
func foreignClusterMessage(a, b Identity) string {
	for _, pair := range [][2]Identity{{a, b}, {b, a}} {
		old, recovered := pair[0], pair[1]
		if old.ClusterID != "" && slices.Contains(recovered.Ancestors, old.ClusterID) {
			return fmt.Sprintf(
				"cluster %q, to which %s belongs, was replaced by recovery as %q, to which %s belongs: "+
					"move the data directory of the former away and restart it; it will join as a new member",
				old.ClusterID, old.label(), recovered.ClusterID, recovered.label())
		}
	}
	return fmt.Sprintf(
		"%s belongs to cluster %q, but %s belongs to cluster %q: correct --join, "+
			"or move away the data directory of the node that is in the wrong cluster",
		a.label(), a.ClusterID, b.label(), b.ClusterID)
}

func (i Identity) label() string { return fmt.Sprintf("node %s (%s)", i.NodeID, i.Name) }
