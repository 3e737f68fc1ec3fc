// Package fdlimit divides the files that a sidecar may have open among its callers. It is not for
// other modules: any release may change it.
package fdlimit

import (
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/internal/peer"
)

// Own is how many files a sidecar keeps for its data, its log, its listeners and its connections to
// peers.
const Own = 128

// Least is the smallest limit with which a sidecar is of use.
const Least = 256

// Enough is a limit on open files that leaves room for all connections that the sidecar's own
// limits allow.
const Enough = Own + 4*peer.DefaultMaxConns

// Shares are the numbers of connections that a sidecar accepts.
type Shares struct {
	Clients int // at the API
	Ops     int // at --ops-addr
	Peers   int
}

// Divide returns the shares under a limit on open files. 0 stands for no limit.
func Divide(limit int) Shares {
	if limit == 0 {
		limit = Enough
	}
	rest := max(limit-Own, limit/2)
	s := Shares{Ops: min(httpapi.MaxOpsConnections, rest/8), Peers: min(peer.DefaultMaxConns, rest/4)}
	s.Clients = min(httpapi.MaxConnections, rest-s.Ops-s.Peers)
	return s
}
