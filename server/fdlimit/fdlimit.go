// Package fdlimit divides the process's file descriptor limit among the kinds of connections that a node accepts. It
// is not intended for use by other modules, and any release may change it.
package fdlimit

import (
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/raftnode/peer"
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
	QueuedConns int // API connections that wait to be served, on all listeners
}

// Bounds of [Budget.QueuedPerListener]. The upper one is Linux's default backlog. Below the lower one, an ordinary burst
// would overflow the queue, so the connections are better left in the kernel's backlog.
const (
	minQueuedPerListener = 1024
	maxQueuedPerListener = 4096
)

// QueuedPerListener divides QueuedConns among the listeners. It returns 0 if they should have no queue.
func (b Budget) QueuedPerListener(listeners int) int {
	if each := b.QueuedConns / listeners; each >= minQueuedPerListener {
		return min(each, maxQueuedPerListener)
	}
	return 0
}

// AllocateBudget returns the connection budget for a file descriptor limit. A limit of 0 means unlimited.
func AllocateBudget(limit int) Budget {
	if limit == 0 {
		limit = RecommendedLimit
	}
	rest := max(limit-ReservedFDs, limit/2)
	s := Budget{
		OpsConns:  min(httpapi.MaxOpsConnections, rest/8),
		PeerConns: min(peer.DefaultMaxConns, rest/4),
	}
	s.ClientConns = min(httpapi.MaxConnections, rest-s.OpsConns-s.PeerConns)
	s.QueuedConns = (rest - s.OpsConns - s.PeerConns - s.ClientConns) * 3 / 4 // a large cluster needs more than ReservedFDs
	return s
}
