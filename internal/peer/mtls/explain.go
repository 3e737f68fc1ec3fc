package mtls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"reflect"

	"github.com/sidelock/sidelock/internal/peer"
)

// The alerts that a peer sends when it refuses a certificate or protocol (RFC 8446, section 6).
const (
	alertBadCertificate         = 42
	alertUnsupportedCertificate = 43
	alertCertificateExpired     = 45 // also: not yet valid
	alertCertificateUnknown     = 46
	alertUnknownCA              = 48
	alertCertificateRequired    = 116
	alertNoProtocol             = 120
)

// alertIn returns the TLS alert in an error of a handshake, a read or a write. crypto/tls does not
// export the type of the alert, which is a byte.
func alertIn(err error) (code uint64, ok bool) {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return 0, false
	}
	v := reflect.ValueOf(op.Err)
	if v.Kind() != reflect.Uint8 {
		return 0, false
	}
	return v.Uint(), true
}

// explainHandshake explains a failed handshake. addr is the address that this node called; empty if
// the other side called.
func (n *terms) explainHandshake(addr string, err error) error {
	who, expected := "the caller", "sidelock node"
	if addr != "" {
		who, expected = "peer "+addr, "sidelock peer port"
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		// The check of crypto/tls runs before vet, but vet has better messages.
		if r := n.vet(e.UnverifiedCertificates); r != nil {
			err = r
		}
	}
	if r, ok := errors.AsType[*refusal](err); ok {
		return fmt.Errorf("%s is not trusted: its certificate %w", who, r)
	}
	if code, ok := alertIn(err); ok {
		return n.explainAlert(who, code, err)
	}
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && peer.IsPlain(e.RecordHeader[:]) {
		return fmt.Errorf("%s speaks plaintext, and this node TLS: %s", who, n.setUpAlike())
	}
	return fmt.Errorf(
		"the TLS handshake with %s failed: it hangs, is stopping, at its limit of connections, or no %s, set up like this one: %w",
		who, expected, err)
}

func (t *Trust) Explain(c net.Conn, addr string, err error) error {
	n := t.inForce.Load()
	if secured, ok := c.(*conn); ok {
		n = secured.under
	}
	who := "peer " + addr
	if code, ok := alertIn(err); ok {
		return n.explainAlert(who, code, err)
	}
	return fmt.Errorf(
		"%s gave no answer to the hello: it hangs, is stopping, or refused this node's certificate, and then its log says why: %w",
		who, err)
}

// explainAlert explains an alert of a peer about this node's certificate. An alert is one byte and
// can have several causes. The exact one is in the log of the peer.
func (n *terms) explainAlert(who string, code uint64, err error) error {
	own := n.own.Leaf
	switch code {
	case alertNoProtocol:
		return fmt.Errorf(
			"%s speaks TLS, but not as a sidelock peer port does: it is another service's, or sidelock's API; correct --join (%w)", who, err)
	case alertBadCertificate, alertUnsupportedCertificate, alertCertificateExpired, alertCertificateUnknown,
		alertUnknownCA, alertCertificateRequired:
	default:
		return fmt.Errorf("%s broke off: its log says why (%w)", who, err)
	}
	if n.accepted != nil {
		return fmt.Errorf(
			"%s refused this node's certificate, which comes from the secret %s: it has another secret, or goes by certificates; give both the same --peer-secret-file (%w)",
			who, n.accepted[0], err)
	}
	switch code {
	case alertUnknownCA:
		return fmt.Errorf(
			"%s does not know the CA of this node's certificate in %s (issuer %s): add that CA to the file of --peer-tls-ca there, or issue a certificate from one that it knows (%w)",
			who, n.cert, quote(own.Issuer.String()), err)
	case alertCertificateExpired:
		now := n.now()
		remedy := "correct the clock that is wrong, here or there, or replace the CA's; its log says which"
		if now.After(own.NotAfter) {
			remedy = "issue a new one, which a running sidecar reads by itself"
		}
		return fmt.Errorf(
			"%s finds this node's certificate in %s, or that of its CA, out of date: it is valid from %s to %s, and this clock says %s: %s (%w)",
			who, n.cert, stamp(own.NotBefore), stamp(own.NotAfter), stamp(now), remedy, err)
	}
	return fmt.Errorf(
		"%s refused this node's certificate in %s (%s, issuer %s, valid until %s): to it, the certificate is of another cluster, from a CA that is not in its --peer-tls-ca, or out of date; its log says which (%w)",
		who, n.cert, n.name, quote(own.Issuer.String()), stamp(own.NotAfter), err)
}
