//go:build e2e

package e2e_test

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// fakeSystemd is the notification socket of a Type=notify unit, to which the process reports its status.
type fakeSystemd struct {
	t    *testing.T
	conn *net.UnixConn
}

// startFakeSystemd creates a notification socket and passes it to the node's next process.
func startFakeSystemd(t *testing.T, n *testcluster.Node) *fakeSystemd {
	t.Helper()
	socket := filepath.Join(filepath.Dir(n.Dir), n.Name+".notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	n.Env = append(n.Env, "NOTIFY_SOCKET="+socket)
	return &fakeSystemd{t, conn}
}

// nextMessage waits for the next message.
func (s *fakeSystemd) nextMessage() string {
	s.t.Helper()
	buffer := make([]byte, 4096)
	if err := s.conn.SetReadDeadline(time.Now().Add(testenv.Timeout)); err != nil {
		s.t.Fatal(err)
	}
	count, err := s.conn.Read(buffer)
	if err != nil {
		s.t.Fatalf("no message to systemd: %v", err)
	}
	return string(buffer[:count])
}

// TestSystemd_NotificationsMatchReadiness checks that the sidecar reports that it is ready only once it serves requests.
// Until then, `systemctl status` shows what the sidecar is waiting for.
func TestSystemd_NotificationsMatchReadiness(t *testing.T) {
	parallel(t)
	g := testcluster.NewUnstarted(t, 3)
	first := g.Nodes[0]
	s := startFakeSystemd(t, first)
	first.Start("--drain-timeout", "1h")
	msg := s.nextMessage()
	if !strings.HasPrefix(msg, "STATUS=") || len(msg) < len("STATUS=")+10 {
		t.Errorf("first notification = %q, want a startup STATUS", msg)
	}
	first.Get("/readyz").Want(t, 503, "not_ready")
	for _, n := range g.NodesExcept(first) {
		n.Start()
	}
	for strings.HasPrefix(msg, "STATUS=") || msg == "READY=1" { // after a slow startup, READY=1 precedes readiness
		msg = s.nextMessage()
	}
	if msg != "READY=1\nSTATUS=ready" {
		t.Fatalf("notification = %q, want READY=1", msg)
	}
	first.Get("/readyz").Want(t, 200)
	held := first.Post("/v1/locks/job", "ttl", "1h").Want(t, 201).Body
	first.Terminate()
	if msg = s.nextMessage(); msg != "STOPPING=1" {
		t.Errorf("notification = %q, want STOPPING=1", msg)
	}
	first.Put("/v1/locks/job", "lease", held.Lease).Want(t, 200) // a draining node still serves its clients
	first.Delete("/v1/locks/job", "lease", held.Lease).Want(t, 200)
	wantCleanExit(t, first)
}
