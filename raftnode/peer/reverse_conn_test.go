package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// withReverseConns runs f with two nodes, of which b offers reverse connections to a.
func withReverseConns(t *testing.T, change func(*Config, *Identity), f func(t *testing.T, n *simnet.Net, a, b *Mux)) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := openMux(t, n, "a", change), openMux(t, n, "b", nil)
		b.Handle(KindForward, echo)
		a.Registry().SetEndpoint("id-b", Endpoint{Address: "b:5626"})
		b.Registry().SetEndpoint("id-a", Endpoint{Address: "a:5626"})
		go b.OfferReverseConns(t.Context(), "id-a")
		synctest.Wait()
		f(t, n, a, b)
	})
}

// mustEcho dials id-b and checks that it echoes.
func mustEcho(t *testing.T, dial func(context.Context, ConnKind, string) (net.Conn, Hello, error)) {
	t.Helper()
	c, h, err := dial(timeoutContext(t, DefaultConnectTimeout), KindForward, "id-b")
	if err != nil || h.NodeID != "id-b" {
		t.Fatalf("got hello %+v, error %v; want node b", h, err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("ping")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 4)
	if _, err := io.ReadFull(c, buf); err != nil || string(buf) != "ping" {
		t.Fatalf("%q %v", buf, err)
	}
}

func TestReverseConn_DialRefused_Connects(t *testing.T) {
	withReverseConns(t, nil, func(t *testing.T, n *simnet.Net, a, b *Mux) {
		n.RejectDials("a", "b")
		for range 3 {
			mustEcho(t, a.Dial)
			synctest.Wait()
		}
		time.Sleep(10 * reverseConnTTL)
		synctest.Wait() // the connection is being replaced at this instant
		mustEcho(t, a.Dial)
	})
}

// blackholeNetwork is a network on which every dial hangs.
type blackholeNetwork struct{ Network }

func (blackholeNetwork) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestReverseConn_DialPacketsDropped_Connects(t *testing.T) {
	withReverseConns(t, func(c *Config, _ *Identity) { c.Network = blackholeNetwork{c.Network} }, func(t *testing.T, n *simnet.Net, a, b *Mux) {
		var all []chan bool
		for range 3 { // concurrently
			done := make(chan bool)
			all = append(all, done)
			go func() { defer close(done); mustEcho(t, a.Dial) }()
		}
		for _, done := range all {
			<-done
		}
	})
}

// A reverse connection nests TLS in TLS, so it is only a fallback.
func TestReverseConn_SlowNetwork_DialsDirectly(t *testing.T) {
	withReverseConns(t, nil, func(t *testing.T, n *simnet.Net, a, b *Mux) {
		n.Delay("a", "b", 2*reverseConnFallbackDelay)
		began := time.Now()
		c, err := a.dialDirectOrReverse(timeoutContext(t, DefaultConnectTimeout), "b:5626", "id-b")
		if _, lent := c.(*reverseConn); err != nil || lent || time.Since(began) != 2*reverseConnFallbackDelay {
			t.Errorf("%T %v after %v", c, err, time.Since(began))
		}
		c.Close()
	})
}

// Reverse connections must not delay the failure, or the loss of a Raft leader would be detected later.
func TestReverseConn_PeerDown_DialFailsWithoutDelay(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*simnet.Net, string)
		want error
		took time.Duration
	}{
		"killed":         {(*simnet.Net).Kill, syscall.ECONNREFUSED, 0},
		"lost its power": {(*simnet.Net).Crash, context.DeadlineExceeded, DefaultConnectTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withReverseConns(t, nil, func(t *testing.T, n *simnet.Net, a, b *Mux) {
				c.end(n, "b")
				began := time.Now()
				_, _, err := a.DialWithTimeout(t.Context(), DefaultConnectTimeout, KindForward, "id-b")
				if took := time.Since(began); !errors.Is(err, c.want) || took != c.took {
					t.Errorf("%v after %v", err, took)
				}
			})
		})
	}
}

// A proxy has no reverse connections, so it connects through a member that has one.
func TestReverseConn_RelayCannotDial_StillRelays(t *testing.T) {
	withRelay(t, func(t *testing.T, n *simnet.Net, a, b, r *Mux, _ *Hello) {
		b.Registry().SetEndpoint("id-r", Endpoint{Address: "r:5626"})
		go b.OfferReverseConns(t.Context(), "id-r")
		synctest.Wait()
		n.RejectDials("r", "b")
		mustEcho(t, func(ctx context.Context, k ConnKind, id string) (net.Conn, Hello, error) {
			return a.DialViaRelay(ctx, k, id, "id-r")
		})
	})
}

// The address is listed soon after the port is blocked, even though existing connections keep working.
func TestBlockedAddresses_PortBlocked_IsListed(t *testing.T) {
	withReverseConns(t, nil, func(t *testing.T, n *simnet.Net, a, b *Mux) {
		blocked := func(after time.Duration, alive bool) string {
			for end := time.Now().Add(after); time.Now().Before(end); time.Sleep(time.Second) {
				if alive {
					b.Registry().SetConnectedToLeader("id-a")
				}
			}
			return b.Registry().UndialableLiveAddresses()
		}
		if got := blocked(2*reverseConnTTL, true); got != "" {
			t.Fatalf("open, and listed: %q", got)
		}
		n.RejectDials("b", "a")
		if got := blocked(reverseConnTTL+2*undialableReportDelay, true); got != "a:5626" {
			t.Errorf("closed: %q", got)
		}
		if got := blocked(2*undialableReportDelay, false); got != "" {
			t.Errorf("dead: %q", got)
		}
		if got := blocked(time.Second, true); got != "" {
			t.Errorf("just started: %q", got)
		}
		if got := blocked(2*undialableReportDelay, true); got != "a:5626" {
			t.Errorf("closed: %q", got)
		}
		n.HealAll()
		if got := blocked(2*reverseConnBackoff, true); got != "" {
			t.Errorf("open again: %q", got)
		}
	})
}
