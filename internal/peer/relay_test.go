package peer

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// relayed gives nodes a and b, which do not reach each other, and the relay r.
func relayed(t *testing.T, f func(t *testing.T, n *simnet.Net, a, b, r *Port, seen *Hello)) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		a, b, r := openPort(t, n, "a", nil), openPort(t, n, "b", nil), openPort(t, n, "r", nil)
		n.Partition("a", "b")
		for _, p := range []*Port{a, r} {
			p.Book().Learn("id-b", Entry{Address: "b:5626"})
			p.Book().Learn("id-r", Entry{Address: "r:5626"})
		}
		var seen Hello
		b.Handle(KindForward, func(c net.Conn, h Hello) { seen = h; echo(c, h) })
		r.Handle(KindRelay, func(c net.Conn, _ Hello) { r.Relay(c, func(id string) bool { return id == "id-b" }) })
		f(t, n, a, b, r, &seen)
	})
}

func TestDialThrough_LinkIsBroken_ConnectsBothEnds(t *testing.T) {
	relayed(t, func(t *testing.T, n *simnet.Net, a, b, r *Port, seen *Hello) {
		c, h, err := a.DialThrough(within(t, time.Second), KindForward, "id-b", "id-r")
		if err != nil || h.NodeID != "id-b" {
			t.Fatalf("answered by %+v: %v", h, err)
		}
		c.Write([]byte("ping"))
		buf := make([]byte, 4)
		if _, err := io.ReadFull(c, buf); err != nil || string(buf) != "ping" {
			t.Fatalf("%q %v", buf, err)
		}
		if seen.NodeID != "id-a" || seen.Via != "r" {
			t.Errorf("the hello at the other end: %+v", seen)
		}
		r.Close()
		if _, err := c.Read(buf); err == nil {
			t.Error("the connection outlives its relay")
		}
	})
}

func TestDialThrough_RelayErrs_IsNoticed(t *testing.T) {
	relayed(t, func(t *testing.T, n *simnet.Net, a, b, r *Port, _ *Hello) {
		if _, _, err := a.DialThrough(within(t, time.Second), KindForward, "id-r", "id-b"); err == nil {
			t.Error("a node without a handler is a relay")
		}
		a.Book().Learn("id-x", Entry{Address: "x:5626"})
		if _, _, err := a.DialThrough(within(t, time.Second), KindForward, "id-x", "id-r"); err == nil {
			t.Error("the relay connects to a node that it must not connect to")
		}
		other := openPort(t, n, "other", nil)
		other.Handle(KindForward, echo)
		r.Book().Learn("id-b", Entry{Address: "other:5626"}) // or it does so on purpose
		_, _, err := a.DialThrough(within(t, time.Second), KindForward, "id-b", "id-r")
		if refused, ok := errors.AsType[*HelloError](err); !ok || refused.Code != CodeWrongTarget {
			t.Errorf("connected to another node: %v", err)
		}
	})
}
