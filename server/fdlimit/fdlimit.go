// Package fdlimit divides the process's file descriptor limit among the kinds of connections that a node accepts. It
// is not intended for use by other modules, and any release may change it.
package fdlimit

import (
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/internal/peer"
)

// ReservedFDs is the number of file descriptors that a node sets aside for its data, log, listeners and connections to
// peers.
const ReservedFDs = 128

// MinLimit is the smallest file descriptor limit with which a node is usable.
const MinLimit = 256

// RecommendedLimit is a file descriptor limit that is high enough for a node to accept its maximum number of
// connections of every kind.
const RecommendedLimit = ReservedFDs + 4*peer.DefaultMaxConns

// Budget holds the maximum number of connections of each kind that a node accepts.
type Budget struct {
	ClientConns int // API connections
	OpsConns    int // connections to --ops-addr
	PeerConns   int // connections from other nodes
}

// AllocateBudget returns the connection budget for a file descriptor limit. A limit of 0 means unlimited.
func AllocateBudget(limit int) Budget {
	if limit == 0 {
		limit = RecommendedLimit
	}
	rest := max(limit-ReservedFDs, limit/2)
	s := Budget{OpsConns: min(httpapi.MaxOpsConnections, rest/8), PeerConns: min(peer.DefaultMaxConns, rest/4)}
	s.ClientConns = min(httpapi.MaxConnections, rest-s.OpsConns-s.PeerConns)
	return s
}
