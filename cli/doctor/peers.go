package doctor

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/discover"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
	"github.com/sidelock/sidelock/raftnode"
)

// maxPeers is the maximum number of peers to probe.
const maxPeers = 64

// checkPeers resolves --join and probes each peer. It also probes the local node, if one is running, because that
// node knows more about its cluster than this command does.
//
// Peers are not asked to dial back. If this node advertises an address that the others cannot reach, `sidelock
// status` and the Raft leader's log report it.
func (d *checker) checkPeers(ctx context.Context) {
	addrs := slices.DeleteFunc(d.resolveJoin(ctx), func(addr string) bool { return addr == d.cfg.PeerAdvertise })
	if d.data.InUse && !d.cfg.PeersClosed {
		addrs = append(addrs, d.cfg.PeerAdvertise)
	}
	if len(addrs) == 0 {
		return
	}
	if d.security == nil {
		d.warn(Peer, "correct the secret or the certificates first", "peer checks were skipped")
		return
	}
	// The identity has no node ID, so the peers do not record the probe.
	port, err := peer.Listen(peer.Config{Network: dialOnlyNetwork{}, Security: d.security,
		Identity: func() peer.Identity {
			return peer.Identity{
				Name: d.cfg.Node, ClusterName: cmp.Or(d.security.ClusterName(), d.cfg.ClusterName)}
		}})
	if err != nil {
		d.fail(Peer, "", "", "%v", err)
		return
	}
	defer port.Close()
	addrs = addrs[:min(len(addrs), maxPeers)]
	reports := make([]func(), len(addrs))
	reachable, mu := map[string]bool{}, sync.Mutex{}
	d.clusterSizes = map[string]int{}
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			start := time.Now()
			a := probe.Send(ctx, port, addr, bootstrap.Status{})
			took := time.Since(start)
			reports[i] = func() { d.reportPeer(a, took) }
			mu.Lock()
			defer mu.Unlock()
			reachable[addr] = a.Err == nil
			d.clusterSizes[a.Hello.ClusterID] = max(d.clusterSizes[a.Hello.ClusterID], len(a.Report.Members))
		})
	}
	wg.Wait()
	for _, report := range reports {
		report()
	}
	if reason := bootstrap.UnreachableFamilyHint(reachable); reason != "" {
		d.fail(Join, "", "", "%s", reason)
	}
}

// resolveJoin returns the addresses that --join resolves to.
func (d *checker) resolveJoin(ctx context.Context) []string {
	if len(d.cfg.Join) == 0 {
		return nil
	}
	finder, err := discover.Parse(d.cfg.Join)
	if err != nil {
		d.fail(Join, "", "", "%v", err)
		return nil
	}
	addrs, errs := finder.Find(ctx)
	for _, err := range errs {
		d.fail(Join, "", "correct --join or the source it refers to; bootstrap requires every entry to resolve", "%v", err)
	}
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)
	if len(addrs) == 0 {
		d.fail(Join, "", "correct --join", "--join resolves to no addresses")
	} else {
		d.ok(Join, "", "addresses found: %d", len(addrs))
	}
	return addrs
}

// dialOnlyNetwork dials over TCP and never listens.
type dialOnlyNetwork struct{ peer.DisabledNetwork }

func (dialOnlyNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(peer.TCP).Dial(ctx, addr)
}

func (d *checker) reportPeer(a probe.Result, took time.Duration) {
	addr, err, h, localNodeID, localClusterID := a.Addr, a.Err, a.Hello, d.data.NodeID, d.data.Membership.ClusterID
	dial, unreachable := errors.AsType[*net.OpError](err)
	switch {
	case err != nil && d.data.InUse && addr == d.cfg.PeerAdvertise:
		return // checkDataDir reports what is wrong with the local node
	case h.NodeID == localNodeID && localNodeID != "" && d.data.InUse:
		d.ok(Peer, addr, "this is the local node")
	case h.NodeID == localNodeID && localNodeID != "":
		d.fail(Peer, addr,
			"one of the two directories is a copy, or was restored from a backup; stop one node and move its directory away",
			"another process with this directory's identity (%s, %s) is running at this address", h.Name, h.NodeID)
	case unreachable && dial.Op == "dial":
		d.fail(Peer, addr, "start the sidecar there, open its peer port in firewalls, or correct --join", "%v", err)
	case err != nil:
		d.fail(Peer, addr, "", "%v", err) // a rejection includes its own advice
	case localClusterID != "" && h.ClusterID != "" && h.ClusterID != localClusterID:
		smaller := h.Name
		if d.clusterSizes[h.ClusterID] > d.clusterSizes[localClusterID] {
			smaller = "this node"
		}
		d.fail(Peer, addr, "correct --join; or, if both should be in the same cluster, stop "+smaller+
			", move its data directory away, and restart it", "%s belongs to cluster %s, but this node belongs to %s", h.Name,
			h.ClusterID, localClusterID)
	case h.Name == d.cfg.Node && localNodeID != "":
		d.fail(Peer, addr, "give each sidecar its own --node",
			"the peer has the same name as this node (%s); names must be unique within a cluster", h.Name)
	case h.ClusterID == "":
		d.ok(Peer, addr, "%s (%s, release %s) responded in %s and has no cluster yet", h.Name, h.NodeID, h.Meta.Release,
			took.Round(time.Millisecond/10))
	default:
		d.ok(Peer, addr, "%s (%s, release %s) responded in %s and belongs to cluster %s", h.Name, h.NodeID, h.Meta.Release,
			took.Round(time.Millisecond/10), h.ClusterID)
	}
	if status := a.Report.Health; err == nil && status.Message != "" && status.State != string(raftnode.Healthy) {
		d.report(Finding{Check: Cluster, Subject: h.Name, Severity: Warn, Message: status.Message})
	} else if err == nil && status.Message != "" {
		d.ok(Cluster, h.Name, "%s", status.Message)
	}
}
