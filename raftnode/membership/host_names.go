package membership

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/probe"
)

// probeUnlessNameIsReachable is like probeAll, but omits the host names that resolve to a reachable node. Nodes advertise
// IP addresses by default, whereas --join often lists names, so addrsToProbe cannot recognize them.
func (d *discovery) probeUnlessNameIsReachable(ctx context.Context, addresses []string) <-chan probe.Result {
	now := time.Now()
	reachable := d.Peers.ReachableAddresses()
	d.reachableNames.prune(reachable)
	return d.probeUnless(ctx, addresses, func(addr string) bool {
		if d.reachableNames.contains(addr) {
			return true
		}
		resolved, err := d.PeerPort.Resolve(ctx, addr)
		if err != nil || len(resolved) == 0 {
			return false
		}
		target := resolved[0] // a probe would not try the other addresses while this one responds
		if isName := target != addr; !isName || !reachable[target] {
			return false
		}
		d.reachableNames.add(addr, resolvedName{target: target, resolvedAt: now})
		return true
	})
}

// reachableNames caches the host names that resolve to reachable nodes, so that each costs one lookup per
// DiscoveryInterval instead of one per round. The zero value is ready to use, and all methods are safe for concurrent use.
type reachableNames struct {
	mu    sync.Mutex
	names map[string]resolvedName // by host:port
}

type resolvedName struct {
	target     string // the address that the node advertises
	resolvedAt time.Time
}

func (r *reachableNames) add(addr string, name resolvedName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names == nil {
		r.names = map[string]resolvedName{}
	}
	r.names[addr] = name
}

func (r *reachableNames) contains(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.names[addr]
	return ok
}

// prune removes the names that are due for another lookup, and those whose nodes are no longer reachable.
func (r *reachableNames) prune(reachable map[string]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.names, func(_ string, name resolvedName) bool {
		return time.Since(name.resolvedAt) >= DiscoveryInterval || !reachable[name.target]
	})
}

func (r *reachableNames) reset() { r.prune(nil) }
