// These tests cover clusters whose --join lists host names that differ from the addresses that the nodes advertise.

package raftnode

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership"
)

// hostNames is a DNS zone for the names that start with "pod-". A lookup of a name without a record hangs.
type hostNames struct {
	records        sync.Map // []string by host:port
	lookups, dials atomic.Int64
}

func (z *hostNames) set(name string, addrs ...string) { z.records.Store(name+":5626", addrs) }

// resolvingNetwork is a Network that looks up names in a zone.
type resolvingNetwork struct {
	Network
	zone *hostNames
}

func (n resolvingNetwork) Resolve(ctx context.Context, addr string) ([]string, error) {
	if !strings.HasPrefix(addr, "pod-") {
		return n.Network.Resolve(ctx, addr)
	}
	n.zone.lookups.Add(1)
	if addrs, ok := n.zone.records.Load(addr); ok {
		return addrs.([]string), nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func (n resolvingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	addrs, err := n.Resolve(ctx, addr)
	if err != nil {
		return nil, err
	}
	if addrs[0] != addr {
		n.zone.dials.Add(1)
	}
	return n.Network.Dial(ctx, addrs[0])
}

// runClusterJoinedByName runs f in an idle cluster of three nodes whose --join lists pod-1 to pod-3.
func runClusterJoinedByName(t *testing.T, f func(*testCluster, *hostNames)) {
	t.Helper()
	zone := new(hostNames)
	zone.set("pod-1", "n1:5626")
	zone.set("pod-2", "n2:5626", "[fd00::2]:5626")
	zone.set("pod-3", "n3:5626")
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(2 * membership.DiscoveryInterval)
		zone.lookups.Store(0)
		zone.dials.Store(0)
		f(tc, zone)
	}, func(tc *testCluster) {
		tc.timing = LANTiming
		tc.configure = func(c *Config) { c.JoinAddrs = []string{"pod-1:5626", "pod-2:5626", "pod-3:5626"} }
		tc.configureDeps = func(d *Deps) { d.Network = resolvingNetwork{d.Network, zone} }
	})
}

// repointedNameTimeout is how long a member may take to probe a name that points somewhere new: one DiscoveryInterval,
// and the time until its next round.
const repointedNameTimeout = membership.DiscoveryInterval + time.Second

func TestDiscovery_NamesOfHealthyNodes_AreNotProbed(t *testing.T) {
	runClusterJoinedByName(t, func(tc *testCluster, zone *hostNames) {
		const intervals, nodes, names = 6, 3, 3
		tc.sleep(intervals * membership.DiscoveryInterval)
		if got := zone.dials.Load(); got != 0 {
			tc.t.Errorf("the names were dialed %d times, want 0", got)
		}
		if got, limit := zone.lookups.Load(), int64(intervals*nodes*names); got > limit {
			tc.t.Errorf("the names were looked up %d times, want at most %d", got, limit)
		}
	})
}

func TestDiscovery_NamePointsToNewNode_IsProbed(t *testing.T) {
	runClusterJoinedByName(t, func(tc *testCluster, zone *hostNames) {
		h := tc.joinNode("new", func(c *Config) { c.JoinAddrs = []string{"new:5626"} }) // it cannot find the cluster itself
		zone.set("pod-3", h.addr())
		tc.eventually(repointedNameTimeout, "the new node has joined", h.runningNode().self.Joined.Load)
	})
}

func TestDiscovery_NamePointsToSecondCluster_ReportsConflict(t *testing.T) {
	runClusterJoinedByName(t, func(tc *testCluster, zone *hostNames) {
		other := tc.newEmptyCluster()
		h := other.joinNode("other", func(c *Config) { c.BootstrapExpect, c.JoinOnly = 1, false })
		defer h.stop()
		other.awaitReady()
		id := h.runningNode().self.ClusterID()
		zone.set("pod-3", h.addr())
		tc.eventually(repointedNameTimeout, "the second cluster is reported", func() bool {
			return tc.leader().runningNode().self.Status().ConflictingCluster.ClusterID == id
		})
	})
}

func TestDiscovery_LookupHangs_DoesNotDelayOtherProbes(t *testing.T) {
	runClusterJoinedByName(t, func(tc *testCluster, zone *hostNames) {
		zone.records.Delete("pod-1:5626")
		zone.records.Delete("pod-2:5626")
		zone.set("pod-3", "elsewhere:5626")
		tc.eventually(repointedNameTimeout, "a lookup has started", func() bool { return zone.lookups.Load() > 0 })
		tc.eventually(time.Millisecond, "the third name is probed", func() bool { return zone.dials.Load() > 0 })
	})
}
