package httpapi

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Certificate is the TLS certificate of the API. Call Load before anything else. Load can replace
// the certificate while it is in use: open connections continue, and new connections get the new
// one. It is safe for concurrent use.
type Certificate struct {
	current atomic.Pointer[tls.Certificate]
}

// Load sets the certificate from a chain, with the API's own certificate first, and its private
// key, both in PEM. After an error the previous certificate stays in use. It is an error if the new
// one has expired and the previous one has not. The first certificate may have expired, because the
// sidecar has other functions that do not need it: check NotAfter.
func (c *Certificate) Load(chain, key []byte) error {
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return err
	}
	use := pair.Leaf.ExtKeyUsage
	if len(use) > 0 && !slices.Contains(use, x509.ExtKeyUsageServerAuth) && !slices.Contains(use, x509.ExtKeyUsageAny) {
		return errors.New("the certificate is not for servers: its extended key usage lacks serverAuth")
	}
	end, now := pair.Leaf.NotAfter, time.Now()
	if c.current.Load() != nil && now.After(end) && now.Before(c.NotAfter()) {
		return fmt.Errorf("the certificate expired at %s", end.UTC().Format(time.RFC3339))
	}
	c.current.Store(&pair)
	return nil
}

// NotAfter returns the end of the API's own certificate.
func (c *Certificate) NotAfter() time.Time { return c.current.Load().Leaf.NotAfter }

// Lifetime returns the total validity period of that certificate.
func (c *Certificate) Lifetime() time.Duration {
	return c.NotAfter().Sub(c.current.Load().Leaf.NotBefore)
}

// config returns the TLS configuration of a listener. It only allows HTTP/1.1. HTTP/2 would carry
// many requests on one connection, and the end of the connection would not show which hold its
// client gave up.
func (c *Certificate) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.current.Load(), nil
		},
	}
}

// Secure returns a listener that uses TLS on the connections of l, which must come from Listen or
// Watch. Failed handshakes are logged at debug level.
func (c *Certificate) Secure(l net.Listener, log *slog.Logger) net.Listener {
	return listener{l.(listener).Listener, c, cmp.Or(log, slog.New(slog.DiscardHandler))}
}

// secured is a connection with TLS. A client that closes it first sends a close message in TLS and
// then closes the socket. Either counts as a close by the client, so socket records both. If the
// client has not read everything, the kernel resets the connection right after the message.
//
// net/http would perform the handshake of a bare tls.Conn itself and hide its errors. Here the
// first Read performs the handshake, within the timeout for headers.
type secured struct {
	*tls.Conn
	socket *connection
	log    *slog.Logger
}

func (s *secured) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	s.socket.note(err)
	if err != nil && !s.ConnectionState().HandshakeComplete {
		s.handshakeFailed(err)
	}
	return n, err
}

func (s *secured) Write(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	s.socket.note(err)
	return n, err
}

// handshakeFailed logs a failed handshake. A client that does not speak TLS probably speaks plain HTTP, and gets
// an answer in that.
func (s *secured) handshakeFailed(err error) {
	if record, ok := errors.AsType[tls.RecordHeaderError](err); ok && record.Conn != nil {
		speakTLS(record.Conn)
		err = errors.New("the client does not speak TLS")
	}
	s.log.Debug("a TLS handshake failed", "from", s.RemoteAddr().String(), "err", err)
}

func speakTLS(client io.Writer) {
	var e encoder
	p := problem{code: lease.InvalidRequest, detail: "this address speaks TLS: begin the URL with https://"}
	e.value(p.document(classes[p.code]))
	answer := http.Response{
		StatusCode: http.StatusBadRequest, ProtoMajor: 1, ProtoMinor: 1, Close: true,
		Header:        http.Header{"Content-Type": typeProblem, "Cache-Control": noStore},
		ContentLength: int64(len(e.b)), Body: io.NopCloser(bytes.NewReader(e.b)),
	}
	_ = answer.Write(client)
}
