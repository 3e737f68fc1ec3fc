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

// protocol is negotiated in the handshake (ALPN). So a peer port rejects connections that are meant
// for other services with the same certificates, and recognizes the ports of such services.
const protocol = "sidelock/1"

// configure sets the TLS configurations of terms that are otherwise complete.
func (n *terms) configure() {
	n.server = &tls.Config{
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{protocol},
		Certificates: []tls.Certificate{n.own},
		// The check of crypto/tls runs first, because it sends the right alerts. VerifyConnection is
		// stricter.
		ClientAuth:       tls.RequireAndVerifyClientCert,
		ClientCAs:        n.roots,
		Time:             n.now,
		VerifyConnection: n.check,
		// A resumed connection would use a certificate that was checked under older terms.
		SessionTicketsDisabled: true,
	}
	n.client = &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{protocol},
		// Always return the certificate. crypto/tls could otherwise send none, depending on the
		// request of the server.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &n.own, nil },
		// crypto/tls can only verify host names, and peers have no stable ones. VerifyConnection does
		// the other checks.
		InsecureSkipVerify: true,
		VerifyConnection:   n.check,
	}
}

// check accepts or refuses a connection during its handshake, on both sides.
func (n *terms) check(cs tls.ConnectionState) error {
	if err := n.vet(cs.PeerCertificates); err != nil {
		return err
	}
	if cs.NegotiatedProtocol != protocol {
		return &refusal{why: "is in order, but it does not speak the protocol of peers: is it a sidelock peer port?"}
	}
	return nil
}

// conn is a connection after its handshake.
type conn struct {
	*tls.Conn
	bare  net.Conn
	under *terms // in effect during its handshake
	chain []*x509.Certificate
}

func (n *terms) finished(c *tls.Conn, bare net.Conn) *conn {
	return &conn{Conn: c, bare: bare, under: n, chain: c.ConnectionState().PeerCertificates}
}

// Close implements net.Conn. It sends no close_notify, which could block for seconds on a peer that
// hangs. Peers notice truncated messages, because each message begins with its length.
func (c *conn) Close() error { return c.bare.Close() }

func (t *Trust) Server(ctx context.Context, c net.Conn) (net.Conn, error) {
	n := t.inForce.Load()
	secured := tls.Server(c, n.server)
	err := secured.HandshakeContext(ctx)
	if err == nil {
		return n.finished(secured, c), nil
	}
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && peer.IsPlain(e.RecordHeader[:]) {
		peer.RefusePlainly(c, "this node speaks TLS with its peers, and the caller plaintext: "+n.setUpAlike())
	} else if ctx.Err() == nil {
		peer.Linger(c) // the caller may have sent its hello already, and must still receive the alert
	}
	return nil, n.explainHandshake("", err)
}

func (t *Trust) Client(ctx context.Context, c net.Conn, addr string) (net.Conn, error) {
	n := t.inForce.Load()
	secured := tls.Client(c, n.client)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, n.explainHandshake(addr, err)
	}
	return n.finished(secured, c), nil
}

// Valid implements peer.Security. It does not check this node's own certificate, because the other
// side does that.
func (t *Trust) Valid(c net.Conn) error {
	secured, ok := c.(*conn)
	if !ok {
		return errors.New("the connection was not secured: close it")
	}
	if err := t.inForce.Load().vet(secured.chain); err != nil {
		return fmt.Errorf("the connection's other side is not trusted any more: its certificate %w", err)
	}
	return nil
}

func (t *Trust) ClusterName() string { return t.inForce.Load().name.cluster }

// Vouches implements peer.Security. After a change of terms, the port closes the known connections
// that are no longer valid. It calls Vouches for each new connection, so that it also finds those
// that were made during the change.
func (t *Trust) Vouches(c net.Conn, h peer.Hello) error {
	secured, ok := c.(*conn)
	if !ok || secured.under != t.inForce.Load() {
		if err := t.Valid(c); err != nil {
			return err
		}
	}
	if secured.under.accepted != nil {
		return nil // with a secret, every name is allowed
	}
	of, err := nameIn(secured.chain[0])
	if err != nil {
		return fmt.Errorf("the certificate of node %s %w", quote(h.Name), err)
	}
	if of.node != "" && of.node != h.Name {
		return fmt.Errorf(
			"the node that calls itself %s has a certificate for node %s: give it one of its own, or start it with --node %[2]s",
			quote(h.Name), quote(of.node))
	}
	return nil
}
