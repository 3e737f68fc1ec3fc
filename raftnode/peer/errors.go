package peer

import (
	"errors"
	"fmt"
	"slices"
)

// ErrClosed is returned by operations on a closed Mux, or on a closed transport that uses one.
var ErrClosed = errors.New("peer port is closed")

// ErrNoAddress is returned by Mux.Dial if the registry has no address for the node. To find the node, probe the
// addresses from discovery and then call Registry.SetEndpoint.
var ErrNoAddress = errors.New("no address is known")

// QuorumCheckAdvice is a sentence for every message that advises moving a data directory away. Several nodes can give
// that advice at once, and following it on a quorum of them would destroy the cluster.
const QuorumCheckAdvice = "Before you move a directory, check with `sidelock status` on another node that the cluster " +
	"you keep has a quorum without it"

// HelloError reports that a connection was rejected during the hello exchange.
type HelloError struct {
	Address         string
	Code            RejectionCode
	Message         string // human-readable cause and remedy
	PeerHello       Hello  // the remote node's hello; empty if that node could not read this node's hello
	RejectedLocally bool   // this node rejected the responder, rather than the reverse
}

func (e *HelloError) Error() string {
	if e.RejectedLocally {
		return fmt.Sprintf("rejected peer %s: %s (%s)", e.Address, e.Message, e.Code)
	}
	return fmt.Sprintf("peer %s rejected the connection: %s (%s)", e.Address, e.Message, e.Code)
}

// foreignClusterMessage returns the error message, including the remedy, for two nodes with different cluster IDs.
//
// The message is more specific if one cluster has replaced the other through a recovery. The node of the old
// cluster missed the recovery and still has its old log, so it must discard its data and join as a new node.
func foreignClusterMessage(a, b Identity) string {
	for _, pair := range [][2]Identity{{a, b}, {b, a}} {
		old, recovered := pair[0], pair[1]
		if old.ClusterID != "" && slices.Contains(recovered.ReplacedClusterIDs, old.ClusterID) {
			return fmt.Sprintf(
				"%s belongs to cluster %q, which was replaced by recovery as %q; %s belongs to the new cluster. "+
					"To fix: move the data directory of %[1]s away and restart it; it will join as a new member. "+
					QuorumCheckAdvice,
				old.displayName(), old.ClusterID, recovered.ClusterID, recovered.displayName())
		}
	}
	return fmt.Sprintf(
		"%s belongs to cluster %q, but %s belongs to cluster %q. To fix: correct --join, "+
			"or move away the data directory of the node that is in the wrong cluster. "+
			QuorumCheckAdvice,
		a.displayName(), a.ClusterID, b.displayName(), b.ClusterID)
}

// displayName formats the ID and name of a node for messages.
func (i Identity) displayName() string { return fmt.Sprintf("node %s (%s)", i.NodeID, i.Name) }
