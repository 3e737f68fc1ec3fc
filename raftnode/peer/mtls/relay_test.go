package mtls

import (
	"context"
	"net"
	"testing"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

func TestDialViaRelay_BothEnds_VerifyEachOther(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		a := startNode(t, network, "a", managerFromSecrets(t, oldSecret))
		relay := startNode(t, network, "relay", managerFromSecrets(t, oldSecret, newSecret))
		b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
		// Only the relay trusts this node.
		untrusted := startNode(t, network, "untrusted", managerFromSecrets(t, newSecret, oldSecret))
		relay.mux.Handle(peer.KindRelay, func(c net.Conn, _ peer.Hello) {
			_ = relay.mux.ServeRelay(c, func(string) bool { return true })
		})
		relay.mux.Registry().SetEndpoint("id-b", peer.Endpoint{Address: b.addr()})
		through := func(n *testNode) error {
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			n.mux.Registry().SetEndpoint("id-b", peer.Endpoint{Address: b.addr()})
			n.mux.Registry().SetEndpoint("id-relay", peer.Endpoint{Address: relay.addr()})
			c, _, err := n.mux.DialViaRelay(ctx, peer.KindForward, "id-b", "id-relay")
			if err != nil {
				return err
			}
			return ping(c)
		}
		must(t, through(a))
		if _, err := untrusted.dial(relay); err != nil {
			t.Errorf("the relay rejected a peer that it should trust: %v", err)
		}
		if through(untrusted) == nil {
			t.Error("an untrusted peer connected through the relay")
		}
	})
}
