package doctor

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/membership/discover"
	"github.com/sidelock/sidelock/raftnode/membership/probe"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// maxProbedPeers is the maximum number of peers to probe.
const maxProbedPeers = 64

// checkPeers resolves --join and probes each peer. It also probes the local node, if one is running, because that
// node knows more about its cluster than this command does.
//
// Only outgoing connections are tested, so the check cannot detect that peers are unable to reach this node's
// advertised address. `sidelock status` and the Raft leader's log report that problem.
func (c *checker) checkPeers(ctx context.Context) {
	addrs := slices.DeleteFunc(c.resolveJoin(ctx), func(addr string) bool { return addr == c.cfg.PeerAdvertise })
	if c.dataDirState.InUse && !c.cfg.PeerPortDisabled {
		addrs = append(addrs, c.cfg.PeerAdvertise)
	}
	if len(addrs) == 0 {
		return
	}
	if c.peerSecurity == nil {
		c.reportWarning(CheckPeer, "correct the secret or the certificates first", "peer checks were skipped")
		return
	}
	port, err := probe.NewObserver(c.peerSecurity, c.cfg.Node, c.cfg.ClusterName)
	if err != nil {
		c.reportFailure(CheckPeer, "", "", "%v", err)
		return
	}
	defer port.Close()
	addrs = addrs[:min(len(addrs), maxProbedPeers)]
	reports := make([]func(), len(addrs))
	reachable := map[string]bool{}
	var mu sync.Mutex
	c.clusterSizes = map[string]int{}
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			start := time.Now()
			a := probe.Send(ctx, port, addr, bootstrap.Status{})
			took := time.Since(start)
			reports[i] = func() { c.reportPeerProbe(a, took) }
			mu.Lock()
			defer mu.Unlock()
			reachable[addr] = a.Err == nil
			c.clusterSizes[a.Hello.ClusterID] = max(c.clusterSizes[a.Hello.ClusterID], len(a.Report.Members))
		})
	}
	wg.Wait()
	for _, report := range reports {
		report()
	}
	if reason := bootstrap.UnreachableIPFamilyHint(reachable); reason != "" {
		c.reportFailure(CheckJoin, "", "", "%s", reason)
	}
}

// resolveJoin returns the addresses that --join resolves to.
func (c *checker) resolveJoin(ctx context.Context) []string {
	if len(c.cfg.Join) == 0 {
		return nil
	}
	finder, err := discover.Parse(c.cfg.Join)
	if err != nil {
		c.reportFailure(CheckJoin, "", "", "%v", err)
		return nil
	}
	addrs, errs := finder.Find(ctx)
	for _, err := range errs {
		c.reportFailure(CheckJoin, "",
			"correct --join or the source it refers to; bootstrap requires every entry to resolve", "%v", err)
	}
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)
	if len(addrs) == 0 {
		c.reportFailure(CheckJoin, "", "correct --join", "--join resolves to no addresses")
	} else {
		c.reportOK(CheckJoin, "", "addresses found: %d", len(addrs))
	}
	return addrs
}

// reportPeerProbe reports the findings from the probe of one peer: whether it responded, whether its identity and
// cluster conflict with this node's, and how it rates the health of the cluster.
func (c *checker) reportPeerProbe(result probe.Result, latency time.Duration) {
	addr := result.Addr
	err := result.Err
	h := result.Hello
	localNodeID := c.dataDirState.NodeID
	localClusterID := c.dataDirState.Membership.ClusterID
	dial, unreachable := errors.AsType[*net.OpError](err)
	switch {
	case err != nil && c.dataDirState.InUse && addr == c.cfg.PeerAdvertise:
		return // checkDataDir reports what is wrong with the local node
	case h.NodeID == localNodeID && localNodeID != "" && c.dataDirState.InUse:
		c.reportOK(CheckPeer, addr, "this is the local node")
	case h.NodeID == localNodeID && localNodeID != "":
		c.reportFailure(CheckPeer, addr,
			"one of the two directories is a copy, or was restored from a backup; stop one node and move its directory away. "+
				peer.QuorumCheckAdvice,
			"another process with this directory's identity (%s, %s) is running at this address", h.Name, h.NodeID)
	case unreachable && dial.Op == "dial":
		c.reportFailure(CheckPeer, addr, "start the sidecar there, open its peer port in firewalls, or correct --join", "%v", err)
	case err != nil:
		c.reportFailure(CheckPeer, addr, "", "%v", err) // a rejection includes its own advice
	case localClusterID != "" && h.ClusterID != "" && h.ClusterID != localClusterID:
		smaller := h.Name
		if c.clusterSizes[h.ClusterID] > c.clusterSizes[localClusterID] {
			smaller = "this node"
		}
		c.reportFailure(CheckPeer, addr, "correct --join; or, if both should be in the same cluster, stop "+smaller+
			", move its data directory away, and restart it. "+
			peer.QuorumCheckAdvice, "%s belongs to cluster %s, but this node belongs to %s", h.Name,
			h.ClusterID, localClusterID)
	case h.Name == c.cfg.Node && localNodeID != "":
		c.reportFailure(CheckPeer, addr, "give each sidecar its own --node",
			"the peer has the same name as this node (%s); names must be unique within a cluster", h.Name)
	case h.ClusterID == "":
		c.reportOK(CheckPeer, addr, "%s (%s, release %s) responded in %s and has no cluster yet",
			h.Name, h.NodeID, h.Meta.ReleaseVersion, latency.Round(time.Millisecond/10))
	default:
		c.reportOK(CheckPeer, addr, "%s (%s, release %s) responded in %s and belongs to cluster %s",
			h.Name, h.NodeID, h.Meta.ReleaseVersion, latency.Round(time.Millisecond/10), h.ClusterID)
	}
	if status := result.Report.Health; err == nil && status.Message != "" && status.State != string(raftnode.Healthy) {
		c.report(Finding{
			Check:    CheckCluster,
			Subject:  h.Name,
			Severity: SeverityWarn,
			Message:  status.Message,
		})
	} else if err == nil && status.Message != "" {
		c.reportOK(CheckCluster, h.Name, "%s", status.Message)
	}
}
