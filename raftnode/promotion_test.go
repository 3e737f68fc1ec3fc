package raftnode

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// A new node's peer port opens late, as happens with the network policy of a new pod. Until the node replaces a dead
// voter, the cluster cannot tolerate another failure.
func TestPromotion_PeerPortOpensLate_PromotesQuickly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.follower().crash()
		for _, h := range slices.Clone(tc.hosts) {
			tc.net.RejectDials(h.name, "late")
		}
		tc.joinNode("late", nil)
		tc.sleep(10 * time.Second) // by now the dead voter is due to be replaced
		if role := tc.roles()["late"]; role != Proxy {
			t.Fatalf("it is a %s", role)
		}
		tc.net.HealAll()
		tc.eventually(15*time.Second, "it votes", func() bool { return tc.roles()["late"] == Voter })
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

// blackHoleNAT is a network on which dials to nodes behind NAT hang instead of being refused.
type blackHoleNAT struct{ peer.Network }

func (n blackHoleNAT) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if strings.HasPrefix(addr, "nat") {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Network.Dial(ctx, addr)
}
