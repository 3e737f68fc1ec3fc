package peer

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// withRelay runs f with the nodes a and b, which are partitioned from each other, and the relay r.
func withRelay(t *testing.T, f func(t *testing.T, n *simnet.Net, a, b, r *Mux, seen *Hello)) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b, r := openMux(t, n, "a", nil), openMux(t, n, "b", nil), openMux(t, n, "r", nil)
		n.Partition("a", "b")
		for _, p := range []*Mux{a, r} {
			p.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
			p.Registry().SetEndpoint("id-r", Endpoint{Address: "r:5626"})
		}
		var seen Hello
		b.Handle(KindForward, func(c net.Conn, h Hello) { seen = h; echo(c, h) })
		r.Handle(KindRelay, func(c net.Conn, _ Hello) {
			_ = r.ServeRelay(c, func(id string) bool { return id == "id-b" })
		})
		f(t, n, a, b, r, &seen)
	})
}

func TestDialViaRelay_Partition_ConnectsBothEnds(t *testing.T) {
	withRelay(t, func(t *testing.T, n *simnet.Net, a, b, r *Mux, seen *Hello) {
		c, h, err := a.DialViaRelay(timeoutContext(t, time.Second), KindForward, "id-b", "id-r")
		if err != nil || h.NodeID != "id-b" {
			t.Fatalf("got hello %+v, error %v; want node b", h, err)
		}
		if _, err := c.Write([]byte("ping")); err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 4)
		if _, err := io.ReadFull(c, buf); err != nil || string(buf) != "ping" {
			t.Fatalf("%q %v", buf, err)
		}
		if seen.NodeID != "id-a" || seen.RelayName != "r" {
			t.Errorf("the hello at the other end: %+v", seen)
		}
		r.Close()
		if _, err := c.Read(buf); err == nil {
			t.Error("the connection outlives its relay")
		}
	})
}

func TestDialViaRelay_RelayMisbehaves_Fails(t *testing.T) {
	withRelay(t, func(t *testing.T, n *simnet.Net, a, b, r *Mux, _ *Hello) {
		if _, _, err := a.DialViaRelay(timeoutContext(t, time.Second), KindForward, "id-r", "id-b"); err == nil {
			t.Error("a node without a handler is a relay")
		}
		a.Registry().SetEndpoint("id-x", Endpoint{Address: "x:5626"})
		if _, _, err := a.DialViaRelay(timeoutContext(t, time.Second), KindForward, "id-x", "id-r"); err == nil {
			t.Error("the relay connects to a node that it must not connect to")
		}
		other := openMux(t, n, "other", nil)
		other.Handle(KindForward, echo)
		r.Registry().SetEndpoint("id-b", Endpoint{Address: "other:5626"}) // a stale address, or a malicious relay
		_, _, err := a.DialViaRelay(timeoutContext(t, time.Second), KindForward, "id-b", "id-r")
		if refused, ok := errors.AsType[*HelloError](err); !ok || refused.Code != CodeWrongTargetNode {
			t.Errorf("connected to another node: %v", err)
		}
	})
}
