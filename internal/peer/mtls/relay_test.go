package mtls

import (
	"context"
	"net"
	"testing"

	"github.com/sidelock/sidelock/internal/peer"
)

func TestDialThrough_BothEnds_CheckEachOther(t *testing.T) {
	a, relay, b := startNode(t, "a", bySecret(t, oldSecret)), startNode(t, "relay", bySecret(t, oldSecret, newSecret)),
		startNode(t, "b", bySecret(t, oldSecret))
	stranger := startNode(t, "stranger", bySecret(t, newSecret, oldSecret)) // only the relay trusts it
	relay.port.Handle(peer.KindRelay, func(c net.Conn, _ peer.Hello) {
		relay.port.Relay(c, func(string) bool { return true })
	})
	relay.port.Book().Learn("id-b", peer.Entry{Address: b.addr()})
	through := func(n *node) error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		n.port.Book().Learn("id-b", peer.Entry{Address: b.addr()})
		n.port.Book().Learn("id-relay", peer.Entry{Address: relay.addr()})
		c, _, err := n.port.DialThrough(ctx, peer.KindForward, "id-b", "id-relay")
		if err != nil {
			return err
		}
		return ping(c)
	}
	must(t, through(a))
	if _, err := stranger.dial(relay); err != nil {
		t.Errorf("the relay does not trust the stranger: %v", err)
	}
	if through(stranger) == nil {
		t.Error("a relay lets a stranger in")
	}
}
