package mtls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// alpnProtocol is the application protocol that peers negotiate in the TLS handshake. Other services may use the same
// certificates as sidelock. The protocol name lets the peer port reject their clients, and lets a dialer notice that it
// has reached one of them.
const alpnProtocol = "sidelock/1"

// buildTLSConfigs builds the client and server TLS configurations. It must be called after all other fields of s are
// set.
func (s *tlsState) buildTLSConfigs() {
	s.serverConfig = &tls.Config{
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{alpnProtocol},
		Certificates: []tls.Certificate{s.keyPair},
		// Let crypto/tls verify the chain first, because it tells the client the cause of a failure with a specific
		// alert. VerifyConnection then applies the stricter checks.
		ClientAuth:       tls.RequireAndVerifyClientCert,
		ClientCAs:        s.rootCAs,
		Time:             s.now,
		VerifyConnection: s.verifyConnection,
		// Disable session resumption, which would skip checking the peer's certificate against the current credentials.
		SessionTicketsDisabled: true,
	}
	s.clientConfig = &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{alpnProtocol},
		// Always send the certificate. By default, crypto/tls sends none if its issuer is not among the CAs that
		// the server lists as acceptable.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &s.keyPair, nil },
		// The built-in verification requires a host name, and peers have no stable ones. VerifyConnection verifies
		// the certificate chain instead.
		InsecureSkipVerify: true,
		VerifyConnection:   s.verifyConnection,
	}
}

// verifyConnection accepts or rejects a connection during the handshake. It runs on both sides.
func (s *tlsState) verifyConnection(cs tls.ConnectionState) error {
	if err := s.verifyPeerChain(cs.PeerCertificates); err != nil {
		return err
	}
	if cs.NegotiatedProtocol != alpnProtocol {
		return &verifyError{reason: "is valid, but it did not negotiate the peer protocol: is it a sidelock peer port?"}
	}
	return nil
}

// tlsConn is a connection that has completed its handshake.
type tlsConn struct {
	*tls.Conn
	raw                  net.Conn
	handshakeCredentials *tlsState // in effect during its handshake
	peerCertChain        []*x509.Certificate
}

func (s *tlsState) newConn(c *tls.Conn, raw net.Conn) *tlsConn {
	return &tlsConn{
		Conn:                 c,
		raw:                  raw,
		handshakeCredentials: s,
		peerCertChain:        c.ConnectionState().PeerCertificates,
	}
}

// Close implements net.Conn. It does not send close_notify, which could block for seconds on a hung peer. Peers still
// detect truncation, because every message is length-prefixed.
func (c *tlsConn) Close() error { return c.raw.Close() }

func (m *Manager) Server(ctx context.Context, c net.Conn) (net.Conn, error) {
	s := m.currentState.Load()
	secured := tls.Server(c, s.serverConfig)
	err := secured.HandshakeContext(ctx)
	if err == nil {
		return s.newConn(secured, c), nil
	}
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && peer.IsPlaintextHello(e.RecordHeader[:]) {
		peer.RejectInPlaintext(c, "this node uses TLS for peer connections, but the caller uses plaintext. To fix: "+
			s.securityMismatchHint())
	} else if ctx.Err() == nil {
		peer.DiscardUnreadInput(c) // the caller may have sent its hello already, and must still receive the alert
	}
	return nil, s.explainHandshakeError("", err)
}

func (m *Manager) Client(ctx context.Context, c net.Conn, addr string) (net.Conn, error) {
	s := m.currentState.Load()
	secured := tls.Client(c, s.clientConfig)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, s.explainHandshakeError(addr, err)
	}
	return s.newConn(secured, c), nil
}

// Revalidate implements peer.Security. It does not check this node's own certificate, because the other side does
// that.
func (m *Manager) Revalidate(c net.Conn) error {
	secured, ok := c.(*tlsConn)
	if !ok {
		return errors.New("the peer connection was not secured with TLS and must be closed")
	}
	if err := m.currentState.Load().verifyPeerChain(secured.peerCertChain); err != nil {
		return fmt.Errorf("the remote node is no longer trusted: its certificate %w", err)
	}
	return nil
}

func (m *Manager) ClusterName() string { return m.currentState.Load().identity.cluster }

// VerifyIdentity implements peer.Security. If the peer's certificate names a node, that name must match the one in
// the hello.
//
// VerifyIdentity also verifies the certificate again if the credentials have changed since the handshake started.
// The peer.Mux revalidates its established connections after such a change, but would miss one whose handshake was
// still in progress.
func (m *Manager) VerifyIdentity(c net.Conn, h peer.Hello) error {
	secured, ok := c.(*tlsConn)
	if !ok || secured.handshakeCredentials != m.currentState.Load() {
		if err := m.Revalidate(c); err != nil {
			return err
		}
	}
	if secured.handshakeCredentials.secretFingerprints != nil {
		return nil // with a secret, every name is allowed
	}
	id, err := parseIdentity(secured.peerCertChain[0])
	if err != nil {
		return fmt.Errorf("the certificate of node %s %w", quoteUntrusted(h.Name), err)
	}
	if id.node != "" && id.node != h.Name {
		return fmt.Errorf(
			"the node named %s has a certificate for node %s. "+
				"To fix: give it its own certificate, or start it with --node %[2]s",
			quoteUntrusted(h.Name), quoteUntrusted(id.node))
	}
	return nil
}
