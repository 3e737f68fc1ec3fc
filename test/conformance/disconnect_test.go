//go:build e2e

package conformance

import (
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// These tests check that a closed connection releases a lock if, and only if, the client itself closed it.

// hourTTL is for a lock that only a release can free.
const hourTTL = 3600

func TestClient_KilledOnUnixSocket_ReleasesAtOnce(t *testing.T) {
	t.Parallel()
	n, socket := startNodeWithSocket(t)
	f := newFixture(t, nil, "unix://"+socket, "http://"+n.API)
	link := filepath.Join(n.Dir, "link.sock") // the client must describe the socket, not the link
	if err := os.Symlink(socket, link); err != nil {
		t.Fatal(err)
	}
	for _, p := range startAllOnUnixSocket(t, link) {
		p.acquire("a", p.lockName("killed"), hourTTL)
		p.kill()
		if !f.becomesFree(p.lockName("killed"), testenv.Timeout) {
			t.Errorf("%s: the lock is still held", p.name)
		}
	}
}

// TestClient_KilledOnLoopback_ReleasesAtOnce covers each kind of address, because the client must format it exactly as
// the sidecar does.
func TestClient_KilledOnLoopback_ReleasesAtOnce(t *testing.T) {
	t.Parallel()
	t.Run("IPv4", func(t *testing.T) {
		n := testcluster.Start(t, 1).Nodes[0]
		wantReleaseOnKill(t, n, "SIDELOCK_SERVER=http://"+n.API)
	})
	t.Run("IPv4-mapped", func(t *testing.T) {
		n := testcluster.Start(t, 1).Nodes[0]
		host, port, _ := net.SplitHostPort(n.API)
		wantReleaseOnKill(t, n, "SIDELOCK_SERVER=http://"+net.JoinHostPort("::ffff:"+host, port))
	})
	t.Run("IPv6 with TLS", func(t *testing.T) {
		l, err := net.Listen("tcp", "[::1]:0")
		if err != nil {
			t.Skipf("this host has no IPv6: %v", err) //nolint:forbidigo // containers often have none, even in CI
		}
		n := testcluster.NewUnstarted(t, 1).Nodes[0]
		n.API = l.Addr().String()
		_ = l.Close()
		dir, ca := t.TempDir(), testca.New(t)
		cert, key := ca.IssueServerCert(t)
		replaceFile(t, filepath.Join(dir, "ca"), string(ca.PEM()))
		replaceFile(t, filepath.Join(dir, "cert"), string(cert))
		replaceFile(t, filepath.Join(dir, "key"), string(key))
		n.Start("--api-tls-cert", filepath.Join(dir, "cert"), "--api-tls-key", filepath.Join(dir, "key"))
		awaitReadyOnAdminSocket(t, n)
		wantReleaseOnKill(t, n, "SIDELOCK_SERVER=https://"+n.API, "SIDELOCK_API_CA="+filepath.Join(dir, "ca"))
	})
}

// wantReleaseOnKill kills an idle holder in each language, and fails the test unless that frees its lock.
//
// Even an idle client sends keepalives. If it dies before it has read the response to one, its kernel resets the
// connection, and the lock rightly stays held. The scenario is therefore repeated if the lock is not freed.
func wantReleaseOnKill(t *testing.T, n *testcluster.Node, env ...string) {
	f := newFixture(t, nil, "", "unix://"+filepath.Join(n.Dir, "admin.sock"))
	for _, l := range languages(t) {
		for timeout := time.Second; ; timeout *= 2 {
			p := start(t, l, env)
			lock := p.lockName("killed-" + timeout.String())
			p.acquire("a", lock, hourTTL)
			p.kill()
			if f.becomesFree(lock, timeout) {
				break
			}
			if timeout >= testenv.Timeout/2 {
				t.Errorf("%s: the lock is still held after each attempt", l.name)
				break
			}
		}
	}
}

// TestClient_ProxyKilled_StopsBeforeNextGrant kills a proxy on the same host. The sidecar sees an orderly close, just as
// if the holder had died.
func TestClient_ProxyKilled_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	n, socket := startNodeWithSocket(t)
	run := func(t *testing.T, proxy *proxy, programs []*program) {
		f := newFixture(t, nil, "", "http://"+n.API)
		for _, p := range programs {
			lock := p.lockName(filepath.Base(t.Name()))
			p.acquire("a", lock, ttl)
			f.startCompetitor(p, "a", lock, false)
		}
		proxy.kill()
		for _, p := range programs {
			p.wantStoppedBeforeNextGrant("a")
			p.await("a", "lost")
		}
	}
	t.Run("tcp", func(t *testing.T) {
		t.Parallel()
		proxy := startProxy(t, "tcp", "127.0.0.1:0", n.API)
		run(t, proxy, startAll(t, "http://"+proxy.addr))
	})
	t.Run("unix", func(t *testing.T) {
		t.Parallel()
		proxy := startProxy(t, "unix", filepath.Join(n.Dir, "proxy.sock"), socket)
		run(t, proxy, startAllOnUnixSocket(t, proxy.addr))
	})
}

// startNodeWithSocket starts a single-node cluster that also serves the API on a Unix socket, and returns its path.
func startNodeWithSocket(t *testing.T) (*testcluster.Node, string) {
	t.Helper()
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	socket := filepath.Join(n.Dir, "api.sock")
	n.Start("--api-socket", socket)
	n.AwaitReady()
	return n, socket
}

// startAllOnUnixSocket is like [startAll], but leaves out the Java client, which does not support Unix sockets.
func startAllOnUnixSocket(t *testing.T, path string) []*program {
	t.Helper()
	var result []*program
	for _, l := range languages(t) {
		if l.name != "java" {
			result = append(result, start(t, l, []string{"SIDELOCK_SERVER=unix://" + path}))
		}
	}
	return result
}

// awaitReadyOnAdminSocket waits until a node is ready. Unlike [testcluster.Node.AwaitReady], it works if the API uses TLS.
func awaitReadyOnAdminSocket(t *testing.T, n *testcluster.Node) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, "the sidecar to be ready", func() error {
		if a := n.AdminRequest("GET", "/readyz"); a.Status != http.StatusOK {
			return errors.New(a.String())
		}
		return nil
	})
}

// becomesFree reports whether a lock has no holder within the timeout.
func (f *fixture) becomesFree(lock string, timeout time.Duration) bool {
	f.t.Helper()
	for deadline := time.Now().Add(timeout); f.holderCount(lock) > 0; <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}
