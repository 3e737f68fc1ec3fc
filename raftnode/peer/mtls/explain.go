package mtls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"reflect"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// The TLS alerts that a peer sends when it rejects a certificate or protocol (RFC 8446, section 6).
const (
	alertBadCertificate         = 42
	alertUnsupportedCertificate = 43
	alertCertificateExpired     = 45 // also: not yet valid
	alertCertificateUnknown     = 46
	alertUnknownCA              = 48
	alertCertificateRequired    = 116
	alertNoApplicationProtocol  = 120
)

// tlsAlertCode returns the TLS alert in an error from a handshake, read or write. It uses reflection because crypto/tls
// does not export the alert type, which is a byte.
func tlsAlertCode(err error) (code uint64, ok bool) {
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

// explainHandshakeError converts the error from a failed TLS handshake into one that tells an operator the likely cause
// and the remedy. addr is the dialed address, or empty for an inbound connection.
func (s *tlsState) explainHandshakeError(addr string, err error) error {
	remote, expected := "the caller", "sidelock node"
	if addr != "" {
		remote, expected = "peer "+addr, "sidelock peer port"
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		// crypto/tls rejected the certificate chain. Verify it again with verifyPeerChain, which explains the cause
		// better.
		if r := s.verifyPeerChain(e.UnverifiedCertificates); r != nil {
			err = r
		}
	}
	if r, ok := errors.AsType[*verifyError](err); ok {
		return fmt.Errorf("%s is not trusted: its certificate %w", remote, r)
	}
	if code, ok := tlsAlertCode(err); ok {
		return s.explainTLSAlert(remote, code, err)
	}
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && peer.IsPlaintextHello(e.RecordHeader[:]) {
		return fmt.Errorf("%s uses plaintext, but this node uses TLS. To fix: %s", remote, s.securityMismatchHint())
	}
	return fmt.Errorf(
		"the TLS handshake with %s failed: it is unresponsive, shutting down, at its connection limit, "+
			"or not a %s configured like this one: %w",
		remote, expected, err)
}

func (m *Manager) ExplainError(c net.Conn, addr string, err error) error {
	s := m.currentState.Load()
	if secured, ok := c.(*tlsConn); ok {
		s = secured.handshakeCredentials
	}
	remote := "peer " + addr
	if code, ok := tlsAlertCode(err); ok {
		return s.explainTLSAlert(remote, code, err)
	}
	return fmt.Errorf(
		"%s did not respond to the hello: it is unresponsive, is shutting down, "+
			"or rejected this node's certificate (see its log for the reason): %w",
		remote, err)
}

// explainTLSAlert explains a peer's alert about this node's certificate. An alert is a single byte and can have several
// causes; the exact one is in the peer's log.
func (s *tlsState) explainTLSAlert(remote string, code uint64, err error) error {
	leaf := s.keyPair.Leaf
	switch code {
	case alertNoApplicationProtocol:
		return fmt.Errorf(
			"%s uses TLS but is not a sidelock peer port: it belongs to another service or to the sidelock API. "+
				"To fix: correct --join (%w)", remote, err)
	case alertBadCertificate, alertUnsupportedCertificate, alertCertificateExpired, alertCertificateUnknown,
		alertUnknownCA, alertCertificateRequired:
	default:
		return fmt.Errorf("%s aborted the connection: see its log for the reason (%w)", remote, err)
	}
	if s.secretFingerprints != nil {
		return fmt.Errorf(
			"%s rejected this node's certificate, which is derived from the secret %s: "+
				"the peer uses a different secret or certificate files. To fix: give both the same --peer-secret-file (%w)",
			remote, s.secretFingerprints[0], err)
	}
	switch code {
	case alertUnknownCA:
		return fmt.Errorf(
			"%s does not trust the CA of this node's certificate in %s (issuer %s). "+
				"To fix: add that CA to its --peer-tls-ca file, "+
				"or issue a certificate from a CA that it trusts (%w)",
			remote, s.certFile, quoteUntrusted(leaf.Issuer.String()), err)
	case alertCertificateExpired:
		now := s.now()
		remedy := "correct the clock on either node, or replace the CA certificate; see its log for the reason"
		if now.After(leaf.NotAfter) {
			remedy = "issue a new one, which a running sidecar reloads automatically"
		}
		return fmt.Errorf(
			"%s considers this node's certificate in %s, or its CA, expired or not yet valid: it is valid from %s to %s, "+
				"and the local time is %s. To fix: %s (%w)",
			remote, s.certFile, formatTime(leaf.NotBefore), formatTime(leaf.NotAfter), formatTime(now), remedy, err)
	}
	return fmt.Errorf(
		"%s rejected this node's certificate in %s (%s, issuer %s, valid until %s): the certificate is for another cluster, "+
			"from a CA that is not in the peer's --peer-tls-ca, or expired or not yet valid; see its log for the reason (%w)",
		remote, s.certFile, s.identity, quoteUntrusted(leaf.Issuer.String()), formatTime(leaf.NotAfter), err)
}
