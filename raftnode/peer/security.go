package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

const (
	// discardInputTimeout limits how long [DiscardUnreadInput] reads from a rejected connection.
	discardInputTimeout = 200 * time.Millisecond

	// maxDiscardBytes limits how much [DiscardUnreadInput] reads. It is enough for a certificate chain and a hello.
	maxDiscardBytes = 64 << 10
)

// Security encrypts and authenticates peer connections. Both sides apply it to every connection before they send
// any data. Its errors tell an operator the cause and the remedy. All methods are safe for concurrent use.
type Security interface {
	// Server and Client perform the handshake, honoring ctx, and return the connection to use instead of c. On error
	// the caller closes c. addr is the dialed address.
	Server(ctx context.Context, c net.Conn) (net.Conn, error)
	Client(ctx context.Context, c net.Conn, addr string) (net.Conn, error)
	// VerifyIdentity returns an error if the certificate of the other side does not match its hello.
	VerifyIdentity(c net.Conn, h Hello) error
	// ClusterName returns the cluster name in this node's certificate, or "" if there is no such name.
	ClusterName() string
	// SecretFingerprints identifies the shared secrets that this node accepts, starting with the one that it uses. It
	// returns nil if the node has none. The caller must not modify the result.
	SecretFingerprints() []string
	// ExplainError adds the cause and remedy, if known, to an error from reading or writing c. With TLS 1.3, a client
	// does not learn that its certificate was rejected until its first read.
	ExplainError(c net.Conn, addr string, err error) error
	// Revalidate returns an error if the current credentials no longer allow the peer of the established connection
	// c. The Mux calls it for every connection after the credentials change.
	Revalidate(c net.Conn) error
	// OnChange registers f to be called after the secret or the certificates have been replaced.
	OnChange(f func())
}

// CertificateError is the error that a Security reports, possibly wrapped, when it rejects a peer's certificate.
type CertificateError interface {
	error
	// UnknownIssuer returns the issuer of the rejected certificate if this node does not trust that issuer's secret or
	// CA, and "" otherwise. Rejected peers that have the same issuer accept each other.
	UnknownIssuer() string
}

// PlaintextSecurity is a Security without encryption or authentication. It is used on loopback or when explicitly
// requested.
type PlaintextSecurity struct{}

var _ Security = PlaintextSecurity{}

// Server implements Security. If the caller starts a TLS handshake, Server sends a plaintext rejection, which the
// calling node recognizes.
func (PlaintextSecurity) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	first := make([]byte, 2)
	n, _ := io.ReadFull(c, first) // any error recurs when the hello is read
	if n == len(first) && first[0] == tlsRecordTypeHandshake && first[1] == tlsMajorVersion {
		RejectInPlaintext(c,
			"this node uses plaintext for peer connections, but the caller uses TLS. To fix: "+securityMismatchHint)
		return nil, errors.New("the caller uses TLS, but this node does not. To fix: " + securityMismatchHint)
	}
	return &peekedConn{Conn: c, reader: io.MultiReader(bytes.NewReader(first[:n]), c)}, nil
}

const (
	tlsRecordTypeHandshake = 22 // content type of a TLS handshake record
	tlsMajorVersion        = 3  // first byte of a record's version, in SSL 3 and all versions of TLS

	securityMismatchHint = "give all nodes the same --peer-secret-file, or all of them --peer-tls-ca, --peer-tls-cert and --peer-tls-key"
)

// peekedConn is a connection whose first bytes have already been read. reader replays them before the rest.
type peekedConn struct {
	net.Conn
	reader io.Reader
}

// NetConn returns the underlying connection.
func (c *peekedConn) NetConn() net.Conn { return c.Conn }

func (c *peekedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

func (PlaintextSecurity) Client(_ context.Context, c net.Conn, _ string) (net.Conn, error) {
	return c, nil
}

func (PlaintextSecurity) VerifyIdentity(net.Conn, Hello) error { return nil }

func (PlaintextSecurity) ClusterName() string { return "" }

func (PlaintextSecurity) SecretFingerprints() []string { return nil }

func (PlaintextSecurity) ExplainError(_ net.Conn, addr string, err error) error {
	return fmt.Errorf(
		"peer %s did not respond to the hello (it may not be a sidelock peer port, may require TLS, "+
			"which this node does not use, or may be at its connection limit): %w", addr, err)
}

func (PlaintextSecurity) Revalidate(net.Conn) error { return nil }

func (PlaintextSecurity) OnChange(func()) {}

// IsPlaintextHello reports whether the given bytes are the start of a plaintext hello or hello response. The slice must
// contain at least the first five bytes received on the connection.
func IsPlaintextHello(first []byte) bool {
	return len(first) >= 5 && first[0] == 0 && first[1] == 0 && int(first[2])<<8|int(first[3]) <= MaxHelloBytes &&
		first[4] == '{'
}

// RejectInPlaintext sends a plaintext rejection to a peer that does not use this node's security mode. message gives
// an operator the cause and the remedy. The caller must close c.
func RejectInPlaintext(c net.Conn, message string) {
	if writeFrame(c, helloResponse{Code: CodeBadCertificate, Message: message}) == nil {
		DiscardUnreadInput(c)
	}
}

// DiscardUnreadInput reads and discards incoming data for a short time, and is called before closing a rejected
// connection. Closing a TCP connection with unread data resets it, and the other side could then lose the response that
// explains the rejection.
func DiscardUnreadInput(c net.Conn) {
	_ = c.SetDeadline(time.Now().Add(discardInputTimeout))
	_, _ = io.CopyN(io.Discard, c, maxDiscardBytes)
}

// revalidateConns closes the connections whose peers are no longer trusted. It is called after the secret or the
// certificates have changed.
func (m *Mux) revalidateConns() {
	m.mu.Lock()
	var bad []net.Conn
	for rawConn, secured := range m.conns {
		if secured != nil && m.cfg.Security.Revalidate(secured) != nil {
			bad = append(bad, rawConn)
		}
	}
	m.mu.Unlock()
	for _, c := range bad {
		m.cfg.Log.Info("peer connection closed: its secret or certificate is no longer accepted",
			"remote", c.RemoteAddr())
		c.Close()
	}
}
