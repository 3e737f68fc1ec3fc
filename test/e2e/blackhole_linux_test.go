//go:build e2e

package e2e_test

import (
	"bufio"
	"encoding/json"
	"net"
	"net/http"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// blackhole makes the kernel drop all incoming packets of a connection before TCP sees them. Nothing is acknowledged,
// as if the machine had vanished.
func blackhole(t *testing.T, c net.Conn) {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	const passNothing = unix.BPF_RET | unix.BPF_K
	filter := []unix.SockFilter{{Code: passNothing, K: 0}}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: 1, Filter: &filter[0]})
	})
	if err != nil || failed != nil {
		t.Fatal(err, failed)
	}
}

// awaitAlive reads the response to a hold request up to the first "keepalive" frame and returns that frame. sent is the
// time at which the request was sent.
func awaitAlive(t *testing.T, c net.Conn, sent time.Time) (keepalive testcluster.Frame) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || resp.StatusCode != 200 {
		t.Fatal(resp, err)
	}
	for lines := bufio.NewScanner(resp.Body); keepalive.Event != "keepalive" && lines.Scan(); {
		keepalive = testcluster.Frame{RequestSentAt: sent}
		if err := json.Unmarshal(lines.Bytes(), &keepalive); err != nil {
			t.Fatal(err)
		}
	}
	return keepalive
}

// maxBlackholeDelay returns how long the lock of a vanished client may stay held. It covers the detection of the
// failure, and a full TTL from the last renewal.
func maxBlackholeDelay(ttl time.Duration) time.Duration {
	return httpapi.DeadClientTimeout + ttl + maxExpiryDelay
}

// TestHold_ClientBlackholed_KeepsLockUntilDeadline checks that an unreachable client keeps its lock until the last
// deadline that it received. It may still be working on the other side of a partition.
func TestHold_ClientBlackholed_KeepsLockUntilDeadline(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	const ttl = 4 * time.Second
	n, other := g.Nodes[0], g.Nodes[1]
	c, err := net.Dial("tcp", n.API)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	sent := time.Now()
	writeRawPost(t, c, "", "/v1/locks/job/hold", "ttl="+ttl.String()+"&owner=vanished")
	keepalive := awaitAlive(t, c, sent)
	blackhole(t, c)
	vanished := time.Now()
	waiting := other.Hold("/v1/locks/job", "ttl", "1h", "owner", "next").WantStarted(t)
	next := waiting.Await(httpapi.DeadClientTimeout+ttl+testenv.Timeout, "held")
	if early := keepalive.SafeDeadline().Sub(next.ReceivedAt); early > 0 {
		t.Errorf("granted to another %s before the last deadline that the vanished client received", early)
	}
	testenv.CheckDuration(t, "the next grant", next.ReceivedAt.Sub(vanished), maxBlackholeDelay(ttl))
	history := other.Get("/v1/locks/job/history").Want(t, 200)
	if past := history.Body.AbnormalEvents; len(past) != 1 || past[0].Event != "expired" ||
		past[0].LastRenewedAgo.Duration() < ttl {
		t.Errorf("a vanished client's hold must live out its TTL: %s", history)
	}
}
