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

	"github.com/sidelock/sidelock/internal/peer"
)

func dialRaw(t *testing.T, to *testNode) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", to.addr())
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
			b := startNode(t, "b", managerFromSecrets(t, oldSecret))
			c := dialRaw(t, b)
			c.Write([]byte(sent))
			mustBeClosed(t, c)
			b.log.await(t, "WARN", "the TLS handshake with the caller failed", "not a sidelock node")
		})
	}
}

func TestServer_MalformedHandshake_IsRejected(t *testing.T) {
	b := startNode(t, "b", managerFromSecrets(t, oldSecret))
	c := dialRaw(t, b)
	c.Write([]byte("\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00")) // a ClientHello of one byte
	mustBeClosed(t, c)
	b.log.await(t, "WARN", "the TLS handshake with the caller failed", "not a sidelock node")
}

func TestServer_CallerClosesImmediately_IsLogged(t *testing.T) {
	b := startNode(t, "b", managerFromSecrets(t, oldSecret))
	dialRaw(t, b).Close()
	b.log.await(t, "the TLS handshake with the caller failed", "EOF")
}

// The handshake times out whether the caller sends nothing or a partial record, and other callers can connect in the
// meantime.
func TestServer_StalledHandshake_TimesOut(t *testing.T) {
	t.Parallel()
	s := managerFromSecrets(t, oldSecret)
	a, b := startNode(t, "a", s), startNode(t, "b", s)
	began := time.Now()
	silent, half := dialRaw(t, b), dialRaw(t, b)
	half.Write([]byte("\x16\x03\x01\x02\x00\x01\x00"))
	must(t, ping(a.mustDial(b)))
	mustBeClosed(t, silent)
	mustBeClosed(t, half)
	if took := time.Since(began); took < peer.HelloTimeout-100*time.Millisecond || took > peer.HelloTimeout+waitTimeout/2 {
		t.Errorf("closed after %v, not %v", took, peer.HelloTimeout)
	}
	b.log.await(t, "WARN", "the TLS handshake with the caller failed", "it is unresponsive")
}

// dialWithTLSConfig connects to b like another TLS program, using a configuration modified by change.
func dialWithTLSConfig(t *testing.T, b *testNode, change func(*tls.Config)) error {
	t.Helper()
	own := managerFromSecrets(t, oldSecret).currentState.Load().keyPair
	cfg := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{own}, NextProtos: []string{alpnProtocol}}
	change(cfg)
	c := tls.Client(dialRaw(t, b), cfg)
	c.SetDeadline(time.Now().Add(waitTimeout))
	if err := c.Handshake(); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestServer_OtherTLSClients_AreRejected(t *testing.T) {
	t.Parallel()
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
			b := startNode(t, "b", managerFromSecrets(t, oldSecret))
			if err := dialWithTLSConfig(t, b, m.change); err == nil || !strings.Contains(err.Error(), m.alert) {
				t.Errorf("the caller got %v, not %q", err, m.alert)
			}
			b.log.await(t, append([]string{"WARN"}, m.sees...)...)
		})
	}
	b := startNode(t, "b", managerFromSecrets(t, oldSecret))
	if err := dialWithTLSConfig(t, b, func(*tls.Config) {}); err != io.EOF && !strings.Contains(err.Error(), "reset") {
		t.Errorf("a client with an unmodified TLS configuration got %v, want EOF or a reset", err)
	}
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
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	caller, called := managerFromSecrets(t, newSecret, oldSecret), managerFromSecrets(t, oldSecret)
	go func() {
		bare, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return
		}
		defer bare.Close()
		if c, err := caller.Client(t.Context(), bare, "called"); err == nil { // the client does not know yet that it was rejected
			c.Write(make([]byte, 32<<10))
			bare.(*net.TCPConn).CloseWrite()
			io.Copy(io.Discard, bare)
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
}

// These are the errors for wrong addresses in --join.
func TestClient_NotAPeerPort_IsExplained(t *testing.T) {
	a := startNode(t, "a", managerFromSecrets(t, oldSecret))
	probe := func(t *testing.T, addr string, limit time.Duration, want ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		_, _, err := a.mux.DialAddr(ctx, peer.KindProbe, addr)
		if err == nil {
			t.Fatal("taken for a peer")
		}
		if gap := missingSubstrings(err.Error(), append(want, addr)); len(gap) > 0 {
			t.Errorf("%q is missing from the error: %v", gap, err)
		}
	}
	t.Run("HTTP", func(t *testing.T) {
		s := httptest.NewServer(http.NotFoundHandler())
		defer s.Close()
		probe(t, s.Listener.Addr().String(), waitTimeout, "not a sidelock peer port")
	})
	t.Run("HTTPS", func(t *testing.T) {
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
		s.StartTLS()
		defer s.Close()
		probe(t, s.Listener.Addr().String(), waitTimeout, "uses TLS but is not a sidelock peer port", "correct --join")
	})
	raw := func(serve func(net.Conn)) string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		t.Cleanup(func() { l.Close() })
		go func() {
			if c, err := l.Accept(); err == nil {
				serve(c)
			}
		}()
		return l.Addr().String()
	}
	t.Run("greets first", func(t *testing.T) {
		probe(t, raw(func(c net.Conn) { c.Write([]byte("220 mail ready\r\n")); io.Copy(io.Discard, c) }), waitTimeout,
			"not a sidelock peer port")
	})
	t.Run("closes", func(t *testing.T) {
		probe(t, raw(func(c net.Conn) { io.ReadFull(c, make([]byte, 50)); c.Close() }), waitTimeout,
			"at its connection limit")
	})
	t.Run("sends nothing", func(t *testing.T) {
		began := time.Now()
		probe(t, raw(func(c net.Conn) { io.Copy(io.Discard, c) }), 200*time.Millisecond,
			"it is unresponsive", "not a sidelock peer port")
		if took := time.Since(began); took > waitTimeout/2 {
			t.Errorf("only after %v", took)
		}
	})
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
