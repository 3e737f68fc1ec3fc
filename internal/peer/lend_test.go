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

// lending gives node b, which lends connections to node a.
func lending(t *testing.T, change func(*Config, *Identity), f func(t *testing.T, n *simnet.Net, a, b *Port)) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		a, b := openPort(t, n, "a", change), openPort(t, n, "b", nil)
		b.Handle(KindForward, echo)
		a.Book().Learn("id-b", Entry{Address: "b:5626"})
		b.Book().Learn("id-a", Entry{Address: "a:5626"})
		go b.Lend(t.Context(), "id-a")
		synctest.Wait()
		f(t, n, a, b)
	})
}

// mustEcho dials id-b and checks that it answers.
func mustEcho(t *testing.T, dial func(context.Context, Kind, string) (net.Conn, Hello, error)) {
	t.Helper()
	c, h, err := dial(within(t, DefaultConnectTimeout), KindForward, "id-b")
	if err != nil || h.NodeID != "id-b" {
		t.Fatalf("answered by %+v: %v", h, err)
	}
	defer c.Close()
	c.Write([]byte("ping"))
	buf := make([]byte, 4)
	if _, err := io.ReadFull(c, buf); err != nil || string(buf) != "ping" {
		t.Fatalf("%q %v", buf, err)
	}
}

func TestLend_PortRefuses_IsReached(t *testing.T) {
	lending(t, nil, func(t *testing.T, n *simnet.Net, a, b *Port) {
		n.Refuse("a", "b")
		for range 3 {
			mustEcho(t, a.Dial)
			synctest.Wait()
		}
		time.Sleep(10 * lendFor)
		synctest.Wait() // the connection is replaced just now
		mustEcho(t, a.Dial)
	})
}

// dropping is a network on which no dial is answered.
type dropping struct{ Network }

func (dropping) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestLend_PortDropsPackets_IsReached(t *testing.T) {
	lending(t, func(c *Config, _ *Identity) { c.Network = dropping{c.Network} }, func(t *testing.T, n *simnet.Net, a, b *Port) {
		var all []chan bool
		for range 3 { // at the same time
			done := make(chan bool)
			all = append(all, done)
			go func() { defer close(done); mustEcho(t, a.Dial) }()
		}
		for _, done := range all {
			<-done
		}
	})
}

// TestLend_SlowNetwork_DialsDirectly: TLS in TLS is for faults only.
func TestLend_SlowNetwork_DialsDirectly(t *testing.T) {
	lending(t, nil, func(t *testing.T, n *simnet.Net, a, b *Port) {
		n.Delay("a", "b", 2*borrowAfter)
		began := time.Now()
		c, err := a.connect(within(t, DefaultConnectTimeout), "b:5626", "id-b")
		if _, lent := c.(*loan); err != nil || lent || time.Since(began) != 2*borrowAfter {
			t.Errorf("%T %v after %v", c, err, time.Since(began))
		}
		c.Close()
	})
}

// TestLend_LenderEnds_DialFailsAsBefore: otherwise a lost Raft leader would be noticed later.
func TestLend_LenderEnds_DialFailsAsBefore(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*simnet.Net, string)
		want error
		took time.Duration
	}{
		"killed":         {(*simnet.Net).Kill, syscall.ECONNREFUSED, 0},
		"lost its power": {(*simnet.Net).Crash, context.DeadlineExceeded, DefaultConnectTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			lending(t, nil, func(t *testing.T, n *simnet.Net, a, b *Port) {
				c.end(n, "b")
				began := time.Now()
				_, _, err := a.dialWithin(t.Context(), DefaultConnectTimeout, KindForward, "id-b")
				if took := time.Since(began); !errors.Is(err, c.want) || took != c.took {
					t.Errorf("%v after %v", err, took)
				}
			})
		})
	}
}

// TestLend_RelayCannotDial_RelaysAll: an agent has no lent connection, and goes through a member that has one.
func TestLend_RelayCannotDial_RelaysAll(t *testing.T) {
	relayed(t, func(t *testing.T, n *simnet.Net, a, b, r *Port, _ *Hello) {
		b.Book().Learn("id-r", Entry{Address: "r:5626"})
		go b.Lend(t.Context(), "id-r")
		synctest.Wait()
		n.Refuse("r", "b")
		mustEcho(t, func(ctx context.Context, k Kind, id string) (net.Conn, Hello, error) {
			return a.DialThrough(ctx, k, id, "id-r")
		})
	})
}

// TestBlocked_PortIsClosed_IsListed: soon after the port was closed, although all open connections go on.
func TestBlocked_PortIsClosed_IsListed(t *testing.T) {
	lending(t, nil, func(t *testing.T, n *simnet.Net, a, b *Port) {
		blocked := func(after time.Duration, alive bool) string {
			for end := time.Now().Add(after); time.Now().Before(end); time.Sleep(time.Second) {
				if alive {
					b.Book().SetLed("id-a")
				}
			}
			return b.Book().Blocked()
		}
		if got := blocked(2*lendFor, true); got != "" {
			t.Fatalf("open, and listed: %q", got)
		}
		n.Refuse("b", "a")
		if got := blocked(lendFor+2*blockedAfter, true); got != "a:5626" {
			t.Errorf("closed: %q", got)
		}
		if got := blocked(2*blockedAfter, false); got != "" {
			t.Errorf("dead: %q", got)
		}
		if got := blocked(time.Second, true); got != "" {
			t.Errorf("just started: %q", got)
		}
		if got := blocked(2*blockedAfter, true); got != "a:5626" {
			t.Errorf("closed: %q", got)
		}
		n.HealAll()
		if got := blocked(2*lendAgain, true); got != "" {
			t.Errorf("open again: %q", got)
		}
	})
}
