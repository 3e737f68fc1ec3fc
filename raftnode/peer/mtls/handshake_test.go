package mtls

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

func dialRaw(t *testing.T, to *testNode) net.Conn {
	t.Helper()
	c, err := to.network.Host("other").Dial(t.Context(), to.addr())
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func TestServer_NonTLSBytes_AreRejectedAndLogged(t *testing.T) {
	for name, sent := range map[string]string{
		"noise":            "\x00\xff\x17\x80\x93 whatever this is",
		"http":             "GET /v1/locks HTTP/1.1\r\nHost: x\r\n\r\n",
		"oversize hello":   "\x00\x01\x00\x00{",
		"hello of nothing": "\x00\x00\x00\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, network *simnet.Net) {
				b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
				c := dialRaw(t, b)
				if _, err := c.Write([]byte(sent)); err != nil {
					t.Fatal(err)
				}
				mustBeClosed(t, c)
				b.log.await(t, "WARN", "the TLS handshake with the caller failed", "not a sidelock node")
			})
		})
	}
}

func TestServer_MalformedHandshake_IsRejected(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
		c := dialRaw(t, b)
		_, err := c.Write([]byte("\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00")) // a ClientHello of one byte
		must(t, err)
		mustBeClosed(t, c)
		b.log.await(t, "WARN", "the TLS handshake with the caller failed", "not a sidelock node")
	})
}

func TestServer_CallerClosesImmediately_IsLogged(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
		dialRaw(t, b).Close()
		b.log.await(t, "the TLS handshake with the caller failed", "EOF")
	})
}

// The handshake times out whether the caller sends nothing or a partial record, and other callers can connect in the
// meantime.
func TestServer_StalledHandshake_TimesOut(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		s := managerFromSecrets(t, oldSecret)
		a, b := startNode(t, network, "a", s), startNode(t, network, "b", s)
		began := time.Now()
		silent, half := dialRaw(t, b), dialRaw(t, b)
		if _, err := half.Write([]byte("\x16\x03\x01\x02\x00\x01\x00")); err != nil {
			t.Fatal(err)
		}
		must(t, ping(a.mustDial(b)))
		mustBeClosed(t, silent)
		mustBeClosed(t, half)
		// The server may drain each connection briefly before it closes it.
		if took := time.Since(began); took < peer.HelloTimeout || took > peer.HelloTimeout+time.Second/2 {
			t.Errorf("closed after %v, not %v", took, peer.HelloTimeout)
		}
		b.log.await(t, "WARN", "the TLS handshake with the caller failed", "it is unresponsive")
	})
}

// dialWithTLSConfig connects to b like another TLS program, using a configuration modified by change.
func dialWithTLSConfig(t *testing.T, b *testNode, change func(*tls.Config)) error {
	t.Helper()
	own := managerFromSecrets(t, oldSecret).currentState.Load().keyPair
	cfg := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{own}, NextProtos: []string{alpnProtocol}}
	change(cfg)
	c := tls.Client(dialRaw(t, b), cfg)
	if err := c.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		return err
	}
	if err := c.Handshake(); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestServer_OtherTLSClients_AreRejected(t *testing.T) {
	for name, m := range map[string]struct {
		change func(*tls.Config)
		alert  string
		sees   []string
	}{
		"no certificate": {func(c *tls.Config) { c.Certificates = nil }, "certificate required",
			[]string{"didn't provide a certificate", "not a sidelock node configured like this one"}},
		"TLS 1.2": {func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 }, "protocol version",
			[]string{"unsupported versions", "not a sidelock node configured like this one"}},
		"the protocol of another": {func(c *tls.Config) { c.NextProtos = []string{"h2"} }, "no application protocol",
			[]string{"unsupported application protocols", "not a sidelock node configured like this one"}},
		"no protocol": {func(c *tls.Config) { c.NextProtos = nil }, "bad certificate",
			[]string{"did not negotiate the peer protocol"}},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, network *simnet.Net) {
				b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
				if err := dialWithTLSConfig(t, b, m.change); err == nil || !strings.Contains(err.Error(), m.alert) {
					t.Errorf("the caller got %v, not %q", err, m.alert)
				}
				b.log.await(t, append([]string{"WARN"}, m.sees...)...)
			})
		})
	}
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		b := startNode(t, network, "b", managerFromSecrets(t, oldSecret))
		if err := dialWithTLSConfig(t, b, func(*tls.Config) {}); err != io.EOF {
			t.Errorf("a client with an unmodified TLS configuration got %v, want EOF", err)
		}
	})
}

// eofTrackingConn records whether the connection was read to EOF.
type eofTrackingConn struct {
	net.Conn
	seen atomic.Bool
}

func (c *eofTrackingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == io.EOF {
		c.seen.Store(true)
	}
	return n, err
}

// Closing a connection with unread data resets it, and some systems and proxies then drop the alert.
func TestServer_RejectedCaller_IsDrained(t *testing.T) {
	runSimulated(t, func(t *testing.T, network *simnet.Net) {
		l := listen(t, network)
		caller, called := managerFromSecrets(t, newSecret, oldSecret), managerFromSecrets(t, oldSecret)
		go func() {
			bare, err := network.Host("caller").Dial(t.Context(), l.Addr().String())
			if err != nil {
				return
			}
			defer bare.Close()
			if c, err := caller.Client(t.Context(), bare, "called"); err == nil { // the client does not know yet that it was rejected
				_, _ = c.Write(make([]byte, 32<<10))
				_, _ = c.Read(make([]byte, 1))
			}
		}()
		bare, err := l.Accept()
		must(t, err)
		defer bare.Close()
		c := &eofTrackingConn{Conn: bare}
		if _, err := called.Server(t.Context(), c); err == nil {
			t.Fatal("let in")
		}
		if !c.seen.Load() {
			t.Error("not read to the end")
		}
	})
}

// These are the errors for wrong addresses in --join.
func TestClient_NotAPeerPort_IsExplained(t *testing.T) {
	web := func(start func(*httptest.Server)) func(*testing.T, net.Listener) {
		return func(t *testing.T, l net.Listener) {
			s := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.NotFoundHandler()}}
			s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
			start(s)
			t.Cleanup(s.Close)
		}
	}
	raw := func(serve func(net.Conn)) func(*testing.T, net.Listener) {
		return func(_ *testing.T, l net.Listener) {
			go func() {
				if c, err := l.Accept(); err == nil {
					serve(c)
				}
			}()
		}
	}
	const notPeerPort = "not a sidelock peer port"
	for name, c := range map[string]struct {
		start func(*testing.T, net.Listener)
		want  []string
	}{
		"HTTP":  {web((*httptest.Server).Start), []string{notPeerPort}},
		"HTTPS": {web((*httptest.Server).StartTLS), []string{"uses TLS but is " + notPeerPort, "correct --join"}},
		"greets first": {raw(func(c net.Conn) {
			_, _ = c.Write([]byte("220 mail ready\r\n"))
			_, _ = io.Copy(io.Discard, c)
		}),
			[]string{notPeerPort}},
		"closes": {raw(func(c net.Conn) { _, _ = io.ReadFull(c, make([]byte, 50)); c.Close() }),
			[]string{"at its connection limit"}},
		"sends nothing": {raw(func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }),
			[]string{"it is unresponsive", notPeerPort}},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, network *simnet.Net) {
				a, l := startNode(t, network, "a", managerFromSecrets(t, oldSecret)), listen(t, network)
				c.start(t, l)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				began := time.Now()
				_, _, err := a.mux.DialAddr(ctx, peer.KindProbe, l.Addr().String())
				if took := time.Since(began); err == nil || took > time.Second {
					t.Fatalf("dial returned %v after %v, want an error by its context's deadline", err, took)
				}
				if gap := missingSubstrings(err.Error(), append(c.want, l.Addr().String())); len(gap) > 0 {
					t.Errorf("%q is missing from the error: %v", gap, err)
				}
			})
		})
	}
}

func TestExplainError_WrapsErrorWithLikelyCauses(t *testing.T) {
	s := managerFromSecrets(t, oldSecret)
	if err := s.ExplainError(nil, "x:1", io.EOF); err == nil ||
		len(missingSubstrings(err.Error(), []string{"peer x:1", "see its log", "EOF"})) > 0 {
		t.Errorf("%v", err)
	}
	if err := s.ExplainError(nil, "x:1", os.ErrDeadlineExceeded); !errors.Is(err, os.ErrDeadlineExceeded) ||
		!strings.Contains(err.Error(), "did not respond to the hello: it is unresponsive") {
		t.Errorf("%v", err)
	}
}
