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

// Security secures every peer connection, on both sides, before any data is sent. All methods are
// safe for concurrent use. Errors name the cause and the remedy for an operator.
type Security interface {
	// Server and Client perform the handshake, honoring ctx, and return the connection to use instead of c. On error
	// the caller closes c. addr is the dialed address.
	Server(ctx context.Context, c net.Conn) (net.Conn, error)
	Client(ctx context.Context, c net.Conn, addr string) (net.Conn, error)
	// VerifyIdentity returns an error if the certificate of the other side does not match its hello.
	VerifyIdentity(c net.Conn, h Hello) error
	// ClusterName returns the name of the cluster in this node's certificate; "" if none names it.
	ClusterName() string
	// ExplainError adds the cause and remedy, if known, to an error from reading or writing c. With TLS 1.3, a client
	// does not learn that its certificate was rejected until its first read.
	ExplainError(c net.Conn, addr string, err error) error
	// Revalidate returns an error if c would no longer be accepted. The Mux calls it for every connection after the
	// credentials change.
	Revalidate(c net.Conn) error
	// OnChange registers f to be called after the secret or the certificates have been replaced.
	OnChange(f func())
}

// VerifyError is found in the error chain when a Security rejects the certificate of a peer.
type VerifyError interface {
	error
	// UnknownIssuer returns the issuer of the certificate if this node does not know that secret or CA, and ""
	// otherwise. Peers with the same issuer accept each other.
	UnknownIssuer() string
}

// Plain is a Security without encryption or authentication. It is used on loopback or when explicitly requested.
type Plain struct{}

var _ Security = Plain{}

// Server implements Security. If the caller starts a TLS handshake, Server sends a plaintext rejection, which the
// calling node recognizes.
func (Plain) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	first := make([]byte, 2)
	n, _ := io.ReadFull(c, first) // any error recurs when the hello is read
	if n == len(first) && first[0] == tlsHandshake && first[1] == tlsMajor {
		RejectInPlaintext(c, "this node uses plaintext for peer connections, but the caller uses TLS: "+securityMismatchHint)
		return nil, errors.New("the caller uses TLS, but this node does not: " + securityMismatchHint)
	}
	return &peekedConn{Conn: c, reader: io.MultiReader(bytes.NewReader(first[:n]), c)}, nil
}

const (
	tlsHandshake = 22 // the type of the first record of TLS
	tlsMajor     = 3  // the first byte of its version, for SSL 3 and all versions of TLS

	securityMismatchHint = "give all nodes the same --peer-secret-file, or all of them --peer-tls-ca, --peer-tls-cert and --peer-tls-key"
)

// peekedConn is a connection whose first bytes have already been read. reader replays them before the rest.
type peekedConn struct {
	net.Conn
	reader io.Reader
}

func (b *peekedConn) Read(p []byte) (int, error) { return b.reader.Read(p) }

func (Plain) Client(_ context.Context, c net.Conn, _ string) (net.Conn, error) { return c, nil }

func (Plain) VerifyIdentity(net.Conn, Hello) error { return nil }

func (Plain) ClusterName() string { return "" }

func (Plain) ExplainError(_ net.Conn, addr string, err error) error {
	return fmt.Errorf(
		"peer %s did not respond to the hello (it may not be a sidelock peer port, may require TLS, "+
			"which this node does not use, or may be at its connection limit): %w", addr, err)
}

func (Plain) Revalidate(net.Conn) error { return nil }

func (Plain) OnChange(func()) {}

// IsPlaintext reports whether a connection that starts with first carries a plaintext hello or hello response. first
// must have at least five bytes.
func IsPlaintext(first []byte) bool {
	return len(first) >= 5 && first[0] == 0 && first[1] == 0 && int(first[2])<<8|int(first[3]) <= MaxHelloBytes &&
		first[4] == '{'
}

// RejectInPlaintext sends a plaintext rejection to a peer that does not use this node's security mode. message gives
// an operator the cause and the remedy. The caller must close c.
func RejectInPlaintext(c net.Conn, message string) {
	if writeFrame(c, helloResponse{Code: CodeCertificate, Message: message}) == nil {
		Linger(c)
	}
}

// Linger briefly discards whatever the other side is still sending. Closing a connection with unread data resets it,
// which could lose the last response.
func Linger(c net.Conn) {
	c.SetDeadline(time.Now().Add(lingerTimeout))
	io.CopyN(io.Discard, c, lingerBytes)
}

// revalidateConns closes the connections that are no longer valid.
func (p *Mux) revalidateConns() {
	p.mu.Lock()
	var bad []net.Conn
	for rawConn, secured := range p.conns {
		if secured != nil && p.cfg.Security.Revalidate(secured) != nil {
			bad = append(bad, rawConn)
		}
	}
	p.mu.Unlock()
	for _, c := range bad {
		p.cfg.Log.Info("peer connection closed: its secret or certificate is no longer accepted",
			"remote", c.RemoteAddr())
		c.Close()
	}
}
