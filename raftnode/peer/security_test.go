package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// A caller that speaks TLS gets a plaintext response, which its node recognizes, and this node logs the remedy.
func TestPlain_TLSCaller_IsRejectedInPlaintext(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		var log strings.Builder
		b := openMux(t, n, "b", func(c *Config, _ *Identity) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		c, err := n.Host("a").Dial(t.Context(), "b:5626")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		err = tls.Client(c, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(timeoutContext(t, time.Second))
		e, ok := errors.AsType[tls.RecordHeaderError](err)
		if !ok || !IsPlaintextHello(e.RecordHeader[:]) {
			t.Fatalf("got %v, want a plaintext response", err)
		}
		c.Close()
		b.Close()
		for _, want := range []string{"level=WARN", "the caller uses TLS, but this node does not", "--peer-secret-file"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("no %q in the log:\n%s", want, log.String())
			}
		}
	})
}

func TestRejectInPlaintext_ReachesDialer(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a := openMux(t, n, "a", nil)
		l := listenRaw(t, n, "b")
		go func() { // responds without reading, like a TLS server that took the hello for a broken handshake
			c, err := l.Accept()
			if err == nil {
				RejectInPlaintext(c, "cause and remedy")
				c.Close()
			}
		}()
		_, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
		if he, ok := errors.AsType[*HelloError](err); !ok || he.Code != CodeBadCertificate || he.Message != "cause and remedy" {
			t.Fatalf("%v", err)
		}
	})
}

func TestIsPlaintext_RecognizesHelloPrefix(t *testing.T) {
	for first, want := range map[string]bool{
		"\x00\x00\x01\x00{\"ver": true, "\x00\x00\x10\x00{": true, "\x00\x00\x10\x01{": false, "\x00\x01\x00\x00{": false, "\x00\x00\x01\x00[": false,
		"\x00\x00\x01\x00": false, "": false, "\x16\x03\x01\x02\x00": false, "GET / HT": false, "HTTP/1.1": false, "\x15\x03\x03\x00\x02": false,
	} {
		if got := IsPlaintextHello([]byte(first)); got != want {
			t.Errorf("%q: %v", first, got)
		}
	}
}

// No byte may be lost, however the first ones are split across writes.
func TestPlainServer_PreservesPeekedBytes(t *testing.T) {
	for _, parts := range [][]string{{"abcdef"}, {"a", "b", "c", "def"}, {"ab", "cdef"}, {"a"}, {""}, {"\x16"},
		{"\x16\x02"}} {
		synctest.Test(t, func(t *testing.T) {
			left, right := net.Pipe()
			go func() {
				for _, p := range parts {
					_, _ = left.Write([]byte(p))
				}
				left.Close()
			}()
			c, err := PlaintextSecurity{}.Server(t.Context(), right)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(iotest.OneByteReader(c))
			if want := strings.Join(parts, ""); string(got) != want || err != nil {
				t.Errorf("%q, %v, not %q", got, err, want)
			}
		})
	}
}

// revocableSecurity is a Security whose connections a test can invalidate.
type revocableSecurity struct {
	PlaintextSecurity
	mu       sync.Mutex
	revoked  map[net.Conn]bool // no longer valid
	conns    []net.Conn        // created by Client and Server, in order
	onChange func()
}

func (s *revocableSecurity) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	return s.wrap(c), nil
}
func (s *revocableSecurity) Client(_ context.Context, c net.Conn, _ string) (net.Conn, error) {
	return s.wrap(c), nil
}
func (s *revocableSecurity) OnChange(g func()) { s.onChange = g }

func (s *revocableSecurity) wrap(c net.Conn) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &peekedConn{Conn: c, reader: c}
	s.conns = append(s.conns, w)
	return w
}

func (s *revocableSecurity) Revalidate(c net.Conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.revoked[c] {
		return errors.New("not any more")
	}
	return nil
}

// This applies to both accepted and dialed connections.
func TestMux_CredentialsChange_ClosesOnlyInvalidConnections(t *testing.T) {
	for _, side := range []string{"a", "b"} {
		t.Run(side, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				secure := map[string]*revocableSecurity{"a": {revoked: map[net.Conn]bool{}}, "b": {revoked: map[net.Conn]bool{}}}
				a := openMux(t, n, "a", func(c *Config, _ *Identity) { c.Security = secure["a"] })
				b := openMux(t, n, "b", func(c *Config, _ *Identity) { c.Security = secure["b"] })
				b.Handle(KindProbe, echo)
				var conns []net.Conn
				for range 3 {
					c, _, err := a.DialAddr(timeoutContext(t, time.Second), KindProbe, "b:5626")
					if err != nil {
						t.Fatal(err)
					}
					conns = append(conns, c)
				}
				s := secure[side]
				s.revoked[s.conns[1]] = true
				s.onChange()
				synctest.Wait()
				for i, c := range conns {
					_ = c.SetDeadline(time.Now().Add(time.Second))
					_, err := c.Write([]byte("x"))
					if err == nil {
						_, err = c.Read(make([]byte, 1))
					}
					if closed := err != nil; closed != (i == 1) {
						t.Errorf("connection %d: %v", i, err)
					}
				}
			})
		})
	}
}
