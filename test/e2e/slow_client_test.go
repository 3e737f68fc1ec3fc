//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// dialSlowReader opens a connection to the node's API with the smallest possible receive buffer.
func dialSlowReader(t *testing.T, n *testcluster.Node) net.Conn {
	t.Helper()
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		var failed error
		err := raw.Control(func(fd uintptr) {
			failed = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF,
				1)
		})
		return errors.Join(err, failed)
	}}
	c, err := d.Dial("tcp", n.API)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// writeRawPost writes before, followed by a form POST, to a raw connection.
func writeRawPost(t *testing.T, c net.Conn, before, path, form string) {
	t.Helper()
	if _,
		err := fmt.Fprintf(c,
		"%sPOST %s HTTP/1.1\r\nHost: localhost\r\nSidelock-Socket: direct\r\n"+
			"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s",
		before, path, len(form), form); err != nil {
		t.Fatal(err)
	}
}

// fillerRequest precedes the stream on the same connection. Its response overflows the reader's receive buffer but
// fits in the sidecar's send buffer.
const fillerRequest = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"

// TestHold_SlowReader_DisconnectedWithoutRelease checks that a client that stops reading is not treated as having
// closed its stream. Its lease must last a full TTL from the last renewal, which happened while the connection still
// appeared healthy.
func TestHold_SlowReader_DisconnectedWithoutRelease(t *testing.T) {
	t.Parallel()
	runAttempts(t, func(t *testing.T, try *attempt) {
		g := testcluster.Start(t, 3)
		ttl := try.scale(time.Second)
		n, other := g.Nodes[0], g.Nodes[1]
		began := time.Now()
		writeRawPost(t, dialSlowReader(t, n), fillerRequest, "/v1/locks/job/hold", "ttl="+ttl.String()+"&owner=slow")
		testcluster.Eventually(t, testenv.Timeout, "the slow reader to be granted", func() error {
			if a := other.Get("/v1/locks/job/history"); len(a.Body.Events) == 0 {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
		waiting := other.Hold("/v1/locks/job", "ttl", "1h", "owner", "next").WantStarted(t)
		next := waiting.Await(httpapi.DeadClientTimeout+ttl+testenv.Timeout, "held")
		history := other.Get("/v1/locks/job/history").Want(t, 200)
		past := history.Body.AbnormalEvents
		if len(past) != 1 || past[0].Event != "expired" || past[0].LastRenewedAgo.Duration() < ttl {
			t.Fatalf("a slow reader's hold must live out its TTL: %s", history)
		}
		kept := min(next.ReceivedAt.Sub(began), past[0].HeldFor.Duration())
		if kept < clientconn.TCPUserTimeout-time.Second {
			try.Fatalf("a client that read nothing was cut off after %s already", kept)
		}
	})
}

// TestEvents_SlowReader_IsDisconnected checks that events are not buffered indefinitely for a slow reader, and that
// other subscribers still receive all of them.
func TestEvents_SlowReader_IsDisconnected(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 1, "--log-level", "debug")
	n := g.Nodes[0]
	const names, large = 800, 4000 // the state exceeds the socket buffers
	var work sync.WaitGroup
	for worker := range 8 {
		work.Go(func() {
			for i := worker; i < names; i += 8 {
				n.Post(fmt.Sprintf("/v1/locks/large-%d", i), "ttl", "1h", "metadata.x", strings.Repeat("x", large)).Want(t, 201)
			}
		})
	}
	work.Wait()
	slow := dialSlowReader(t, n)
	if _, err := io.WriteString(slow, "GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	brisk := n.Events().WantStarted(t)
	state, before := brisk.AwaitWithPreceding(testenv.Timeout, "state")
	seen := len(state.Locks)
	for state.More {
		state = brisk.Await(testenv.Timeout, "state")
		seen += len(state.Locks)
	}
	if seen != names || len(before) > 0 {
		t.Errorf("want %d locks in the state, got %d", names, seen)
	}
	awaitLog(t, n, "failed to write response")
	n.Post("/v1/locks/last", "ttl", "1h").Want(t, 201)
	if f := brisk.Await(testenv.Timeout, "granted"); f.Name != "last" {
		t.Errorf("a brisk reader saw %s", f)
	}
	// The data that was already sent is still readable, but the connection is closed in the middle of the stream.
	_ = slow.SetReadDeadline(time.Now().Add(testenv.Timeout))
	all, err := io.ReadAll(slow)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the slow reader's connection is still open")
	}
	if strings.Contains(string(all), `"name":"last"`) || strings.HasSuffix(string(all), "\r\n0\r\n\r\n") {
		t.Errorf("the slow reader was sent the whole stream: %d bytes", len(all))
	}
	t.Logf("the slow reader was sent %d bytes: %v", len(all), err)
}

// TestHold_HalfOpenConnection_KeepsLock stalls all traffic between a client and its sidecar without either side
// closing the connection.
func TestHold_HalfOpenConnection_KeepsLock(t *testing.T) {
	parallel(t)
	runAttempts(t, func(t *testing.T, try *attempt) {
		g := testcluster.Start(t, 3)
		ttl := try.scale(time.Second)
		n, other := g.Nodes[0], g.Nodes[1]
		wire := testcluster.StartTCPProxy(t, n.API)
		hold := n.WithAPIAddr(wire.Addr).Hold("/v1/locks/job", "ttl", ttl.String(), "owner", "client").WantStarted(try)
		held := wantFrame(try, hold, "held")
		waiting := other.Hold("/v1/locks/job", "ttl", "1h", "owner", "next").WantStarted(t)
		wire.Cut()
		wantQueuedFor(t, try, other, "job", waiting, 4*ttl)
		told := lastDeadline(append([]testcluster.Frame{held}, hold.TakeBufferedFrames()...))
		if !told.Before(time.Now()) {
			t.Fatalf("the client received data over a cut link; its deadline is in %s", time.Until(told))
		}
		wire.Heal()
		first, err := hold.Next(testenv.Timeout)
		if err != nil || first.Event != "keepalive" {
			try.Fatalf("first frame after the link healed = %s, %v; want a keepalive", first, err)
		}
		wantHolder(try, other, "job", "client", held.Token)
		// A close by the client releases the lock even if it arrives late.
		wire.Cut()
		hold.Close()
		term, closed := highestTerm(g), time.Now()
		wire.Heal()
		next := waiting.Await(testenv.Timeout, "held")
		wantDisconnected(try, other, "job")
		wantPrompt(t, g, term, closed, next.ReceivedAt, "the grant after the close had come through")
	})
}
