package raftnode

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/probe"
)

// newProbePort opens a peer port on a separate host for a caller that is not a node.
func newProbePort(tc *testCluster, host string, who peer.Identity) *peer.Mux {
	tc.t.Helper()
	who.Name = host
	port, err := peer.Listen(peer.Config{Network: tc.net.Host(host), ListenAddr: host + ":5626",
		Identity: func() peer.Identity { return who }})
	if err != nil {
		tc.t.Fatal(err)
	}
	return port
}

func TestProbe_DescribesClusterWithoutSideEffects(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		port := newProbePort(tc, "guest", peer.Identity{Address: "guest:5626"})
		defer port.Close()
		tc.leader()
		for _, h := range tc.hosts {
			v := probe.Send(context.Background(), port, h.addr(), bootstrap.Status{})
			if v.Err != nil {
				t.Fatal(v.Err)
			}
			n := h.runningNode()
			if v.Hello.NodeID != n.self.ID || v.Hello.ClusterID != n.self.ClusterID() || v.Hello.Meta.ReleaseVersion != "test" ||
				v.Report.Phase != bootstrap.PhaseJoined || len(v.Report.Members) != 3 {
				t.Errorf("%s: unexpected probe result %+v", h.name, v)
			}
			for id, e := range n.peers.All() {
				if e.Name == "guest" {
					t.Errorf("%s recorded the probing node as %q", h.name, id)
				}
			}
		}
		alone := &testHost{cluster: tc, name: "n9", clock: newSkewedClock(1), dir: tc.root + "/n9",
			configure: func(c *Config) { c.BootstrapExpect, c.JoinAddrs = 3, []string{"n8:5626"} }}
		defer alone.stop()
		alone.start()
		tc.sleep(time.Second) // let its own lookup finish
		v := probe.Send(context.Background(), port, alone.addr(), bootstrap.Status{})
		if v.Err != nil || v.Report.Phase != bootstrap.PhaseFresh {
			t.Errorf("unexpected probe result for a node that is waiting to bootstrap: %+v", v)
		}
		tc.sleep(time.Second)
		if again := probe.Send(context.Background(), port, alone.addr(), bootstrap.Status{}); !slices.Equal(again.Report.AddressUnion,
			v.Report.AddressUnion) {
			t.Errorf("the probing node became a bootstrap candidate: %v, before %v",
				again.Report.AddressUnion, v.Report.AddressUnion)
		}
	})
}
