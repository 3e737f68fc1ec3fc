package httpapi_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A close that is queued behind unread data is never delivered, so the request would keep waiting for a client that
// is gone.
func TestAcquire_ClientSendsTooMuchAhead_IsCanceled(t *testing.T) {
	t.Parallel()
	node, gaveUp := newFakeNode(), make(chan struct{})
	node.acquire = func(ctx context.Context, _ *lease.Acquire, _ time.Duration) (locks.TimedResult, error) {
		<-ctx.Done()
		close(gaveUp)
		return locks.TimedResult{}, ctx.Err()
	}
	client, err := net.Dial("tcp", serveTCP(t, httpapi.Config{Node: node}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ahead := make([]byte, 2*clientconn.MaxSocketUnreadBytes)
	if _, err := client.Write(append([]byte("POST /v1/locks/a?wait=1h HTTP/1.1\r\nHost: localhost\r\n\r\n"), ahead...)); err != nil {
		t.Fatal(err)
	}
	select {
	case <-gaveUp:
	case <-time.After(testenv.Timeout):
		t.Error("the request still waits")
	}
}

// The worst moment for a host to fail is just after it has acknowledged a write. The kernel's timeout then starts only
// with the next write, so the longest silence of the sidecar and that timeout add up.
func TestListen_ClientHostFails_IsDetectedInTime(t *testing.T) {
	// The kernel's timeout starts with the first retransmission, and its timers are coarse.
	const kernelDelay = 2 * time.Second
	timeout := clientconn.TCPUserTimeout
	for name, open := range map[string]func(*testing.T, dialer) *streamClient{
		"hold stream": func(t *testing.T, dial dialer) *streamClient {
			return dialStream(t, dial, rawPost("/v1/locks/a/hold"))
		},
		"pipeline": func(t *testing.T, dial dialer) *streamClient {
			c := openPipeline(t, dial)
			c.send(`{"id":1,"op":"hold","name":"a"}`)
			return c.streamClient
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newFakeHold(locks.HoldState{ClaimState: lease.ClaimHolding, Token: 17, TTL: time.Hour, ValidFor: time.Hour})
			n := newFakeNode()
			n.hold = func(context.Context, *lease.Acquire, time.Duration) (locks.Hold, locks.TimedResult, error) {
				return h, locks.TimedResult{Result: lease.Result{TTL: time.Hour}}, nil
			}
			c := open(t, serve(t, httpapi.Config{Node: n}))
			c.line()
			for range 3 {
				begin := time.Now()
				c.line()
				if silence := time.Since(begin); silence+timeout+kernelDelay > httpapi.DeadClientTimeout {
					t.Errorf("%s: a silence of %v and a TCP timeout of %v do not fit into %v",
						name, silence, timeout, httpapi.DeadClientTimeout)
				}
			}
		})
	}
}

// net/http stops watching a connection once it has read a byte ahead, so only polling the socket shows the disconnect.
func TestWait_ClientDisconnectsAfterStrayData_IsCanceled(t *testing.T) {
	t.Parallel()
	const path = "/v1/locks/a"
	checkDisconnectCancelsWait(t, map[string]string{
		"a stray byte": "POST " + path + "?wait=24h HTTP/1.1\r\nHost: localhost\r\n\r\n~\n",
		"a stray line": "POST " + path + "?wait=24h HTTP/1.1\r\nHost: localhost\r\n\r\n~\r\n",
	})
}

// The request was read too late, and its client may hold the lock through another sidecar by now.
func TestHoldStream_EarlyDisconnect_WithdrawsOnlyOwnRequest(t *testing.T) {
	for what, hangUp := range map[string]func(*net.TCPConn) error{
		"closed": (*net.TCPConn).Close,
		"reset":  func(c *net.TCPConn) error { _ = c.SetLinger(0); return c.Close() },
	} {
		t.Run(what, func(t *testing.T) {
			h := newFakeHold(holding)
			n := newFakeNode()
			arrived, goOn := make(chan struct{}), make(chan struct{})
			n.hold = func(context.Context, *lease.Acquire, time.Duration) (locks.Hold, locks.TimedResult, error) {
				close(arrived)
				<-goOn // the sidecar was paused or partitioned
				return h, locks.TimedResult{Result: lease.Result{Index: 913, TTL: 15 * time.Second,
					Lease: clientLeaseID}}, nil
			}
			conn, err := net.Dial("tcp", serveTCP(t, httpapi.Config{Node: n}))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(conn, rawPost("/v1/locks/a/hold")); err != nil {
				t.Fatal(err)
			}
			receive(t, arrived)
			if err := hangUp(conn.(*net.TCPConn)); err != nil {
				t.Fatal(err)
			}
			close(goOn)
			if got := receive(t, h.ended); got != "by client, delivered false, supersedes false" {
				t.Errorf("unexpected hold termination: %s", got)
			}
		})
	}
}
