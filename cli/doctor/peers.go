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

// maxPeers is how many peers are visited.
const maxPeers = 64

// peers looks up the addresses behind --join and visits each peer, and the sidecar that runs here: it knows more of its
// group than this command.
//
// No peer is asked to dial back. If this node advertises an address that the others do not reach,
// `sidelock status` and the log of the Raft leader name it.
func (d *examination) peers(ctx context.Context) {
	found := slices.DeleteFunc(d.join(ctx), func(addr string) bool { return addr == d.cfg.PeerAdvertise })
	if d.data.InUse && !d.cfg.PeersClosed {
		found = append(found, d.cfg.PeerAdvertise)
	}
	if len(found) == 0 {
		return
	}
	if d.security == nil {
		d.warn(Peer, "correct the secret or the certificates first", "no peer was visited")
		return
	}
	// The identity has no node ID, so that the peers remember nothing.
	port, err := peer.Listen(peer.Config{Network: dialer{}, Security: d.security,
		Identity: func() peer.Identity {
			return peer.Identity{
				Name: d.cfg.Node, ClusterName: cmp.Or(d.security.ClusterName(), d.cfg.ClusterName)}
		}})
	if err != nil {
		d.fail(Peer, "", "", "%v", err)
		return
	}
	defer port.Close()
	found = found[:min(len(found), maxPeers)]
	reports := make([]func(), len(found))
	answers, mu := map[string]bool{}, sync.Mutex{}
	d.sizes = map[string]int{}
	var wg sync.WaitGroup
	for i, addr := range found {
		wg.Go(func() {
			began := time.Now()
			a := probe.Send(ctx, port, addr, bootstrap.Status{})
			took := time.Since(began)
			reports[i] = func() { d.reportPeer(a, took) }
			mu.Lock()
			defer mu.Unlock()
			answers[addr] = a.Err == nil
			d.sizes[a.Hello.ClusterID] = max(d.sizes[a.Hello.ClusterID], len(a.Report.Members))
		})
	}
	wg.Wait()
	for _, report := range reports {
		report()
	}
	if why := bootstrap.SilentFamily(answers); why != "" {
		d.fail(Join, "", "", "%s", why)
	}
}

// join looks up the addresses behind --join.
func (d *examination) join(ctx context.Context) []string {
	if len(d.cfg.Join) == 0 {
		return nil
	}
	finder, err := discover.Parse(d.cfg.Join)
	if err != nil {
		d.fail(Join, "", "", "%v", err)
		return nil
	}
	found, faults := finder.Find(ctx)
	for _, err := range faults {
		d.fail(Join, "", "correct --join, or what it leads to: without all of them no group is formed", "%v", err)
	}
	slices.Sort(found)
	found = slices.Compact(found)
	if len(found) == 0 {
		d.fail(Join, "", "correct --join", "it leads to no address")
	} else {
		d.ok(Join, "", "addresses found: %d", len(found))
	}
	return found
}

// dialer dials over TCP and listens nowhere.
type dialer struct{ peer.Closed }

func (dialer) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(peer.TCP).Dial(ctx, addr)
}

func (d *examination) reportPeer(a probe.Answer, took time.Duration) {
	addr, err, h, own, mine := a.Addr, a.Err, a.Hello, d.data.NodeID, d.data.Membership.ClusterID
	dial, unreachable := errors.AsType[*net.OpError](err)
	switch {
	case err != nil && d.data.InUse && addr == d.cfg.PeerAdvertise:
		return // the check of the data directory says what is wrong with the sidecar here
	case h.NodeID == own && own != "" && d.data.InUse:
		d.ok(Peer, addr, "this is this node itself")
	case h.NodeID == own && own != "":
		d.fail(Peer, addr,
			"one of the two directories is a copy, or was put back from a backup: stop one, and move its directory away",
			"another process with this directory's identity (%s, %s) runs there", h.Name, h.NodeID)
	case unreachable && dial.Op == "dial":
		d.fail(Peer, addr, "start the sidecar there, open its peer port in firewalls, or correct --join", "%v", err)
	case err != nil:
		d.fail(Peer, addr, "", "%v", err) // a refusal names its remedy
	case mine != "" && h.ClusterID != "" && h.ClusterID != mine:
		smaller := h.Name
		if d.sizes[h.ClusterID] > d.sizes[mine] {
			smaller = "this node"
		}
		d.fail(Peer, addr, "correct --join; or, if both are to be in one cluster, stop "+smaller+
			", move its data directory away, and start it again", "%s is of cluster %s, and this node of %s", h.Name, h.ClusterID,
			mine)
	case h.Name == d.cfg.Node && own != "":
		d.fail(Peer, addr, "give each sidecar its own --node",
			"the sidecar there has the name of this one, %s, and a group takes only one of them", h.Name)
	case h.ClusterID == "":
		d.ok(Peer, addr, "%s (%s, release %s) answers after %s, and waits for a group", h.Name, h.NodeID, h.About.Release,
			took.Round(time.Millisecond/10))
	default:
		d.ok(Peer, addr, "%s (%s, release %s) answers after %s, and is of cluster %s", h.Name, h.NodeID, h.About.Release,
			took.Round(time.Millisecond/10), h.ClusterID)
	}
	if said := a.Report.Health; err == nil && said.Says != "" && said.State != string(raftnode.Healthy) {
		d.found(Finding{Check: Group, Subject: h.Name, Verdict: Warn, Found: said.Says})
	} else if err == nil && said.Says != "" {
		d.ok(Group, h.Name, "%s", said.Says)
	}
}
