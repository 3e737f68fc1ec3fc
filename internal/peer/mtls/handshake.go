package mtls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/sidelock/sidelock/internal/peer"
)

// alpnProtocol is negotiated in the handshake. It lets a peer port reject connections that are meant for other
// services with the same certificates, and lets a dialer recognize the ports of such services.
const alpnProtocol = "sidelock/1"

// configure sets the TLS configurations once all other fields of s are set.
func (s *tlsState) configure() {
	s.server = &tls.Config{
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{alpnProtocol},
		Certificates: []tls.Certificate{s.keyPair},
		// The verification in crypto/tls runs first because it sends the right alerts. VerifyConnection is stricter.
		ClientAuth:       tls.RequireAndVerifyClientCert,
		ClientCAs:        s.roots,
		Time:             s.now,
		VerifyConnection: s.verifyConnection,
		// A resumed session could use a certificate that was verified with older credentials.
		SessionTicketsDisabled: true,
	}
	s.client = &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{alpnProtocol},
		// Always return the certificate. crypto/tls could otherwise send none, depending on the
		// request of the server.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &s.keyPair, nil },
		// crypto/tls can only verify host names, and peers have no stable ones. VerifyConnection does
		// the other checks.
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
	raw   net.Conn
	state *tlsState // in effect during its handshake
	chain []*x509.Certificate
}

func (s *tlsState) newConn(c *tls.Conn, raw net.Conn) *tlsConn {
	return &tlsConn{Conn: c, raw: raw, state: s, chain: c.ConnectionState().PeerCertificates}
}

// Close implements net.Conn. It does not send close_notify, which could block for seconds on a hung peer. Peers still
// detect truncation, because every message is length-prefixed.
func (c *tlsConn) Close() error { return c.raw.Close() }

func (m *Manager) Server(ctx context.Context, c net.Conn) (net.Conn, error) {
	s := m.current.Load()
	secured := tls.Server(c, s.server)
	err := secured.HandshakeContext(ctx)
	if err == nil {
		return s.newConn(secured, c), nil
	}
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && peer.IsPlaintext(e.RecordHeader[:]) {
		peer.RejectInPlaintext(c, "this node uses TLS for peer connections, but the caller uses plaintext: "+s.mismatchHint())
	} else if ctx.Err() == nil {
		peer.Linger(c) // the caller may have sent its hello already, and must still receive the alert
	}
	return nil, s.explainHandshake("", err)
}

func (m *Manager) Client(ctx context.Context, c net.Conn, addr string) (net.Conn, error) {
	s := m.current.Load()
	secured := tls.Client(c, s.client)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, s.explainHandshake(addr, err)
	}
	return s.newConn(secured, c), nil
}

// Revalidate implements peer.Security. It does not check this node's own certificate, because the other side does
// that.
func (m *Manager) Revalidate(c net.Conn) error {
	secured, ok := c.(*tlsConn)
	if !ok {
		return errors.New("the connection was not secured: close it")
	}
	if err := m.current.Load().verifyPeerChain(secured.chain); err != nil {
		return fmt.Errorf("the remote node is no longer trusted: its certificate %w", err)
	}
	return nil
}

func (m *Manager) ClusterName() string { return m.current.Load().identity.cluster }

// VerifyIdentity implements peer.Security. After the credentials change, the peer.Mux closes the tracked connections
// that are no longer valid. It calls VerifyIdentity for every new connection, which catches those that were
// established during the change.
func (m *Manager) VerifyIdentity(c net.Conn, h peer.Hello) error {
	secured, ok := c.(*tlsConn)
	if !ok || secured.state != m.current.Load() {
		if err := m.Revalidate(c); err != nil {
			return err
		}
	}
	if secured.state.secretIDs != nil {
		return nil // with a secret, every name is allowed
	}
	id, err := parseIdentity(secured.chain[0])
	if err != nil {
		return fmt.Errorf("the certificate of node %s %w", quote(h.Name), err)
	}
	if id.node != "" && id.node != h.Name {
		return fmt.Errorf(
			"the node named %s has a certificate for node %s: give it its own certificate, or start it with --node %[2]s",
			quote(h.Name), quote(id.node))
	}
	return nil
}
