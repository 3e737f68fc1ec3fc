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

// maxProbedPeers is the maximum number of peers to probe.
const maxProbedPeers = 64

// checkPeers resolves --join and probes each peer. It also probes the local node, if one is running, because that
// node knows more about its cluster than this command does.
//
// Only outgoing connections are tested, so the check cannot detect that peers are unable to reach this node's
// advertised address. `sidelock status` and the Raft leader's log report that problem.
func (d *checker) checkPeers(ctx context.Context) {
	addrs := slices.DeleteFunc(d.resolveJoin(ctx), func(addr string) bool { return addr == d.cfg.PeerAdvertise })
	if d.dataDirState.InUse && !d.cfg.PeerPortDisabled {
		addrs = append(addrs, d.cfg.PeerAdvertise)
	}
	if len(addrs) == 0 {
		return
	}
	if d.peerSecurity == nil {
		d.reportWarning(CheckPeer, "correct the secret or the certificates first", "peer checks were skipped")
		return
	}
	// Connect without a node ID, so that the peers do not record the probe.
	port, err := peer.Listen(peer.Config{Network: dialOnlyNetwork{}, Security: d.peerSecurity,
		Identity: func() peer.Identity {
			return peer.Identity{
				Name: d.cfg.Node, ClusterName: cmp.Or(d.peerSecurity.ClusterName(), d.cfg.ClusterName)}
		}})
	if err != nil {
		d.reportFailure(CheckPeer, "", "", "%v", err)
		return
	}
	defer port.Close()
	addrs = addrs[:min(len(addrs), maxProbedPeers)]
	reports := make([]func(), len(addrs))
	reachable, mu := map[string]bool{}, sync.Mutex{}
	d.clusterSizes = map[string]int{}
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			start := time.Now()
			a := probe.Send(ctx, port, addr, bootstrap.Status{})
			took := time.Since(start)
			reports[i] = func() { d.reportPeerProbe(a, took) }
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
	if reason := bootstrap.UnreachableIPFamilyHint(reachable); reason != "" {
		d.reportFailure(CheckJoin, "", "", "%s", reason)
	}
}

// resolveJoin returns the addresses that --join resolves to.
func (d *checker) resolveJoin(ctx context.Context) []string {
	if len(d.cfg.Join) == 0 {
		return nil
	}
	finder, err := discover.Parse(d.cfg.Join)
	if err != nil {
		d.reportFailure(CheckJoin, "", "", "%v", err)
		return nil
	}
	addrs, errs := finder.Find(ctx)
	for _, err := range errs {
		d.reportFailure(CheckJoin, "",
			"correct --join or the source it refers to; bootstrap requires every entry to resolve", "%v", err)
	}
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)
	if len(addrs) == 0 {
		d.reportFailure(CheckJoin, "", "correct --join", "--join resolves to no addresses")
	} else {
		d.reportOK(CheckJoin, "", "addresses found: %d", len(addrs))
	}
	return addrs
}

// dialOnlyNetwork dials over TCP and never listens.
type dialOnlyNetwork struct{ peer.DisabledNetwork }

func (dialOnlyNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(peer.TCPNetwork).Dial(ctx, addr)
}

// reportPeerProbe reports the findings from the probe of one peer: whether it responded, whether its identity and
// cluster conflict with this node's, and how it rates the health of the cluster.
func (d *checker) reportPeerProbe(result probe.Result, latency time.Duration) {
	addr, err, h, localNodeID, localClusterID :=
		result.Addr, result.Err, result.Hello, d.dataDirState.NodeID, d.dataDirState.Membership.ClusterID
	dial, unreachable := errors.AsType[*net.OpError](err)
	switch {
	case err != nil && d.dataDirState.InUse && addr == d.cfg.PeerAdvertise:
		return // checkDataDir reports what is wrong with the local node
	case h.NodeID == localNodeID && localNodeID != "" && d.dataDirState.InUse:
		d.reportOK(CheckPeer, addr, "this is the local node")
	case h.NodeID == localNodeID && localNodeID != "":
		d.reportFailure(CheckPeer, addr,
			"one of the two directories is a copy, or was restored from a backup; stop one node and move its directory away",
			"another process with this directory's identity (%s, %s) is running at this address", h.Name, h.NodeID)
	case unreachable && dial.Op == "dial":
		d.reportFailure(CheckPeer, addr, "start the sidecar there, open its peer port in firewalls, or correct --join", "%v", err)
	case err != nil:
		d.reportFailure(CheckPeer, addr, "", "%v", err) // a rejection includes its own advice
	case localClusterID != "" && h.ClusterID != "" && h.ClusterID != localClusterID:
		smaller := h.Name
		if d.clusterSizes[h.ClusterID] > d.clusterSizes[localClusterID] {
			smaller = "this node"
		}
		d.reportFailure(CheckPeer, addr, "correct --join; or, if both should be in the same cluster, stop "+smaller+
			", move its data directory away, and restart it", "%s belongs to cluster %s, but this node belongs to %s", h.Name,
			h.ClusterID, localClusterID)
	case h.Name == d.cfg.Node && localNodeID != "":
		d.reportFailure(CheckPeer, addr, "give each sidecar its own --node",
			"the peer has the same name as this node (%s); names must be unique within a cluster", h.Name)
	case h.ClusterID == "":
		d.reportOK(CheckPeer, addr, "%s (%s, release %s) responded in %s and has no cluster yet",
			h.Name, h.NodeID, h.Meta.ReleaseVersion, latency.Round(time.Millisecond/10))
	default:
		d.reportOK(CheckPeer, addr, "%s (%s, release %s) responded in %s and belongs to cluster %s",
			h.Name, h.NodeID, h.Meta.ReleaseVersion, latency.Round(time.Millisecond/10), h.ClusterID)
	}
	if status := result.Report.Health; err == nil && status.Message != "" && status.State != string(raftnode.Healthy) {
		d.report(Finding{Check: CheckCluster, Subject: h.Name, Severity: SeverityWarn, Message: status.Message})
	} else if err == nil && status.Message != "" {
		d.reportOK(CheckCluster, h.Name, "%s", status.Message)
	}
}
