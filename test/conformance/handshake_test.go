//go:build e2e

package conformance

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
)

// slowHandshakes is a tap that, once enabled, delays each TLS ClientHello beyond every client's first timeout.
type slowHandshakes struct{ enabled atomic.Bool }

func (s *slowHandshakes) Write(data []byte) (int, error) {
	const messageTypeOffset, clientHello = 5, 1
	isHandshake := bytes.HasPrefix(data, []byte{22, 3}) && len(data) > messageTypeOffset
	if s.enabled.Load() && isHandshake && data[messageTypeOffset] == clientHello {
		<-time.After(4500 * time.Millisecond)
	}
	return len(data), nil
}

// A busy sidecar queues TLS handshakes. A client that always started over after the same time would never get through.
func TestClient_SlowHandshakes_Reconnects(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	host, _, _ := net.SplitHostPort(n.API)
	var slow slowHandshakes
	first := startProxy(t, "tcp", host+":0", n.API, &slow)
	all := startAll(t, first.addr, "SIDELOCK_API_KEY="+tlsNodeAPIKey, n.caEnv)
	for _, p := range all {
		p.acquire("a", p.lockName("slow"), longTTL)
	}

	slow.enabled.Store(true)
	first.kill()
	startProxy(t, "tcp", first.addr, n.API, &slow)
	for _, p := range all {
		(&realSidecar{t, n.Node}).forceRelease(p.lockName("slow"), p.token("a"))
	}
	for _, p := range all {
		p.await("a", "lost") // which it learns only by resuming the hold
	}
}

// cancelingListener cancels the TLS handshake of its first connection (RFC 8446, section 6.1), as a proxy written in
// Java does when it closes a connection early.
type cancelingListener struct {
	net.Listener
	canceled bool
}

func (l *cancelingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil || l.canceled {
		return c, err
	}
	l.canceled = true
	go func() {
		defer c.Close()
		const alert, warning, userCanceled, closeNotify = 21, 1, 90, 0
		_, _ = c.Read(make([]byte, 1)) // waits for the ClientHello
		_, _ = c.Write([]byte{alert, 3, 3, 0, 2, warning, userCanceled, alert, 3, 3, 0, 2, warning, closeNotify})
		_, _ = io.Copy(io.Discard, c) // closing with unread data would reset the connection
	}()
	return l.Listener.Accept()
}

// A client gives up on a certificate that it has never trusted, but this server has not shown one yet. It rejects every
// request, so "forbidden" shows that a client has tried again.
func TestClient_FirstHandshakeIsCanceled_Retries(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	caEnv := "SIDELOCK_API_CA=" + testca.WriteFile(t, ca.PEM())
	cert, err := tls.X509KeyPair(ca.IssueServerCert(t))
	if err != nil {
		t.Fatal(err)
	}
	startServer := func(t *testing.T) string {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			writeProblem(w, http.StatusForbidden, "forbidden")
		}))
		server.Listener = &cancelingListener{Listener: server.Listener}
		server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
		server.StartTLS()
		t.Cleanup(server.Close)
		return server.URL
	}
	for _, l := range languages(t) {
		for command, words := range map[string][]any{"leader": {"a", "any"}, "lock": {"a", "any", "-", ttl}} {
			t.Run(l.name+"/"+command, func(t *testing.T) {
				for attempt, done := 1, false; !done; attempt++ {
					p := start(t, l, []string{caEnv, "SIDELOCK_SERVER=" + startServer(t)})
					p.send(command, words...)
					done = p.awaitUnlessOutage(attempt, "a", "forbidden")
				}
			})
		}
	}
}
