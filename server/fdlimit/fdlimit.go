// Package fdlimit divides the process's file descriptor limit among the kinds of connections that a node accepts. It
// is not intended for use by other modules, and any release may change it.
package fdlimit

import (
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/internal/peer"
)

// Reserved is the number of file descriptors that a node sets aside for its data, log, listeners and connections to
// peers.
const Reserved = 128

// MinLimit is the smallest file descriptor limit with which a node is usable.
const MinLimit = 256

// RecommendedLimit is a file descriptor limit large enough for all connections that the node's own limits allow.
const RecommendedLimit = Reserved + 4*peer.DefaultMaxConns

// Budget holds the maximum number of connections of each kind that a node accepts.
type Budget struct {
	Clients int // API connections
	Ops     int // connections to --ops-addr
	Peers   int
}

// Allocate returns the connection budget for a file descriptor limit. A limit of 0 means unlimited.
func Allocate(limit int) Budget {
	if limit == 0 {
		limit = RecommendedLimit
	}
	rest := max(limit-Reserved, limit/2)
	s := Budget{Ops: min(httpapi.MaxOpsConnections, rest/8), Peers: min(peer.DefaultMaxConns, rest/4)}
	s.Clients = min(httpapi.MaxConnections, rest-s.Ops-s.Peers)
	return s
}
