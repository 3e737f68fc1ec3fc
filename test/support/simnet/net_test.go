package simnet

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// connPair returns both endpoints of a connection between hosts a and b.
func connPair(t *testing.T, n *Net) (net.Conn, net.Conn) {
	t.Helper()
	l, err := n.Host("b").Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	near, err := dialAndAccept(t, n, l)
	if err != nil {
		t.Fatal(err)
	}
	return near[0], near[1]
}

func dialAndAccept(t *testing.T, n *Net, l net.Listener) ([2]net.Conn, error) {
	t.Helper()
	accepted := make(chan net.Conn, 1)
	go func() {
		if c, err := l.Accept(); err == nil {
			accepted <- c
		}
	}()
	c, err := n.Host("a").Dial(t.Context(), l.Addr().String())
	if err != nil {
		return [2]net.Conn{}, err
	}
	return [2]net.Conn{c, <-accepted}, nil
}

func runWithNet(t *testing.T, f func(*testing.T, *Net)) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		defer n.Close()
		f(t, n)
	})
}

func mustRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	buf := make([]byte, len(want))
	if _, err := io.ReadFull(c, buf); err != nil || string(buf) != want {
		t.Fatalf("read %q, %v; want %q", buf, err, want)
	}
}

func TestConn_DataAndClose_ArriveInOrder(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		for _, s := range []string{"one", "two"} {
			if _, err := a.Write([]byte(s)); err != nil {
				t.Fatal(err)
			}
		}
		a.Close()
		mustRead(t, b, "onetwo")
		if _, err := b.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("after a closing: %v", err)
		}
	})
}

// timeToDeliver returns how long one byte takes from one endpoint to the other.
func timeToDeliver(t *testing.T, from, to net.Conn) time.Duration {
	t.Helper()
	start := time.Now()
	if _, err := from.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	mustRead(t, to, "x")
	return time.Since(start)
}

func TestPause_HoldsBackBothDirections(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		for _, host := range []string{"a", "b"} {
			n.Pause(host, time.Second)
			if during, after := timeToDeliver(t, a, b), timeToDeliver(t, a, b); during != time.Second || after != 0 {
				t.Errorf("delivery took %v during a pause of %s and %v after it, want 1s and 0s", during, host, after)
			}
		}
	})
}

func TestSetLoss_DelaysSomeWrites(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		n.SetLoss("a", "b", 0.1, testenv.Seed(t))
		retransmitted := 0
		for range 10_000 {
			if timeToDeliver(t, a, b) >= initialRTO {
				retransmitted++
			}
		}
		// The standard deviation is 30, so chance exceeds these bounds in fewer than 1 of 10^10 runs.
		if retransmitted < 790 || retransmitted > 1210 {
			t.Errorf("%d of 10,000 writes were retransmitted, want about 1,000", retransmitted)
		}
	})
}

func TestDelay_AddsLatencyInOneDirection(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		n.Delay("a", "b", 70*time.Millisecond)
		start := time.Now()
		if _, err := a.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		mustRead(t, b, "x")
		if d := time.Since(start); d != 70*time.Millisecond {
			t.Fatalf("arrived after %v", d)
		}
		if _, err := b.Write([]byte("y")); err != nil {
			t.Fatal(err)
		}
		mustRead(t, a, "y")
		if d := time.Since(start); d != 70*time.Millisecond {
			t.Fatalf("the reverse direction was delayed: %v", d)
		}
	})
}

func TestCut_BlocksDataAndCloseUntilHealed(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		n.Cut("a", "b")
		if _, err := a.Write([]byte("late")); err != nil {
			t.Fatal(err)
		}
		a.Close()
		if err := b.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Read(make([]byte, 1)); err == nil || !err.(net.Error).Timeout() {
			t.Fatalf("read through a cut: %v", err)
		}
		if err := b.SetReadDeadline(time.Time{}); err != nil {
			t.Fatal(err)
		}
		n.Heal("a", "b")
		mustRead(t, b, "late")
	})
}

func TestDial_RefusedWithoutListener_HangsOnCutLink(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		start := time.Now()
		if _, err := n.Host("a").Dial(t.Context(), "b:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial without a listener: %v", err)
		}
		if time.Since(start) != 0 {
			t.Fatal("dial without a listener did not fail immediately")
		}
		l, _ := n.Host("b").Listen(":1")
		defer l.Close()
		n.Cut("b", "a")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := n.Host("a").Dial(ctx, "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("dial with the return link cut returned %v, want a timeout", err)
		}
		n.Heal("b", "a")
		if _, err := dialAndAccept(t, n, l); err != nil {
			t.Fatal(err)
		}
	})
}

func TestCrash_HalfOpenConnection_IsResetAfterRestart(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		n.Crash("b")
		if _, err := b.Read(make([]byte, 1)); err == nil {
			t.Fatal("the crashed end still reads")
		}
		if err := a.SetReadDeadline(time.Now().Add(keepAliveTimeout / 2)); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Read(make([]byte, 1)); err == nil || !err.(net.Error).Timeout() {
			t.Fatalf("the peer noticed the crash: %v", err)
		}
		n.Restart("b")
		if err := a.SetReadDeadline(time.Time{}); err != nil {
			t.Fatal(err)
		}
		_, _ = a.Write([]byte("still there?"))
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("writing to a forgotten connection: %v", err)
		}
		if n.OpenConnCount() != 0 {
			t.Fatalf("%d connections left", n.OpenConnCount())
		}
	})
}

func TestCrash_IdleConnection_ClosesAfterKeepAlive(t *testing.T) {
	for name, sends := range map[string]bool{"idle": false, "with data in flight": true} {
		t.Run(name, func(t *testing.T) {
			runWithNet(t, func(t *testing.T, n *Net) {
				near, _ := connPair(t, n)
				n.Crash("b")
				if sends {
					if _, err := near.Write([]byte("x")); err != nil {
						t.Fatal(err)
					}
				}
				start := time.Now()
				if err := near.SetReadDeadline(start.Add(time.Hour)); err != nil {
					t.Fatal(err)
				}
				_, _ = near.Read(make([]byte, 1))
				if took := time.Since(start); !sends && took != keepAliveTimeout || sends && took != time.Hour {
					t.Errorf("the connection closed after %v", took)
				}
			})
		})
	}
}

func TestResetConns_ClosesBothEndpoints(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		n.ResetConns("b", "a")
		for _, c := range []net.Conn{a, b} {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Fatalf("read: %v", err)
			}
		}
	})
}

// Kill resets the host's connections one by one. A peer that notices the first reset must not get a
// response over a connection that has yet to be reset.
func TestKill_OtherConnectionsDeliverNothingMeanwhile(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		n.stopHost(n.killedHosts, "b", func(*duplex) {}) // Kill, before it reaches this connection
		go func() { _, _ = b.Write([]byte("x")) }()
		if _, err := a.Read(make([]byte, 1)); err == nil {
			t.Error("received data from a killed host")
		}
	})
}

func TestAbort_BothEndsSeeReset(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		near, far := connPair(t, n)
		Abort(near)
		for _, c := range []net.Conn{near, far} {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("read at %v returned %v, want ECONNRESET", c.LocalAddr(), err)
			}
		}
	})
}

func TestConn_ClosedWithUnreadData_DeliversResponseBeforeReset(t *testing.T) {
	runWithNet(t, func(t *testing.T, n *Net) {
		a, b := connPair(t, n)
		if _, err := a.Write([]byte("unread")); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Write([]byte("rejected")); err != nil {
			t.Fatal(err)
		}
		b.Close()
		synctest.Wait()
		mustRead(t, a, "rejected")
	})
}
