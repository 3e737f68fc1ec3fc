package mtls

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/reload"
)

// ExpiryWarningPeriod is how long before a certificate expires the node starts to log a daily warning. For a
// short-lived certificate, the warnings start later, when a third of its lifetime remains.
const ExpiryWarningPeriod = 14 * 24 * time.Hour

// loadCertificates builds a tlsState from certificate files. It applies the same checks to this node's certificate
// as peers will. An invalid certificate is thus reported here, rather than only in the logs of the peers that
// reject it.
func loadCertificates(caFile, certFile, keyFile string, now func() time.Time) (*tlsState, error) {
	s := &tlsState{
		caFile:             caFile,
		certFile:           certFile,
		now:                now,
		worldReadableFiles: WorldReadableFiles(keyFile),
	}
	if err := s.loadCAs(caFile); err != nil {
		return nil, err
	}
	if err := s.loadKeyPair(certFile, keyFile); err != nil {
		return nil, err
	}
	if err := s.verifyPeerChain(s.localCertChain()); err != nil {
		return nil, fmt.Errorf("this node's certificate in %s would be rejected by its peers: it %w", certFile, err)
	}
	s.computeExpiries()
	s.buildTLSConfigs()
	return s, nil
}

func (s *tlsState) loadCAs(file string) error {
	content, err := readPEM("--peer-tls-ca", file)
	if err != nil {
		return err
	}
	s.rootCAs = x509.NewCertPool()
	count := 0
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			return fmt.Errorf(
				"%s contains a private key: anyone with a CA's key can create members. To fix: keep it away from the nodes, "+
					"and put only certificates in --peer-tls-ca", file)
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return fmt.Errorf("%s (--peer-tls-ca), certificate %d: %w", file, count+1, err)
		}
		if !c.BasicConstraintsValid || !c.IsCA {
			return fmt.Errorf(
				"%s (--peer-tls-ca), certificate %d (subject %s) is not a CA certificate: basicConstraints CA:TRUE is missing",
				file, count+1,
				quoteUntrusted(c.Subject.String()))
		}
		count++
		s.rootCAs.AddCert(c)
	}
	if count == 0 {
		return fmt.Errorf("%s (--peer-tls-ca) contains no PEM certificate. To fix: add the CA certificates to it", file)
	}
	return nil
}

func (s *tlsState) loadKeyPair(certFile, keyFile string) error {
	cert, err := readPEM("--peer-tls-cert", certFile)
	if err != nil {
		return err
	}
	key, err := readPEM("--peer-tls-key", keyFile)
	if err != nil {
		return err
	}
	if s.keyPair, err = tls.X509KeyPair(cert, key); err != nil {
		return fmt.Errorf(
			"%s (--peer-tls-cert) and %s (--peer-tls-key) are not a valid key pair (the key must not be encrypted): %w",
			certFile, keyFile, err)
	}
	if s.identity, err = parseIdentity(s.keyPair.Leaf); err != nil {
		return fmt.Errorf("this node's certificate in %s (--peer-tls-cert) %w", certFile, err)
	}
	return nil
}

// computeExpiries records in s.expiries when this node's certificate, its intermediates and its CA expire. If
// several chains lead from the certificate to a CA, it uses the one whose CA expires last.
func (s *tlsState) computeExpiries() {
	chains, _ := s.buildChains(s.localCertChain(), x509.ExtKeyUsageServerAuth) // verifyPeerChain has already found a chain
	ca := func(chain []*x509.Certificate) *x509.Certificate { return chain[len(chain)-1] }
	chain := slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return ca(a).NotAfter.Compare(ca(b).NotAfter) })
	s.expiries = []CertExpiry{newCertExpiry("ca", s.caFile, ca(chain))}
	for _, c := range chain[:len(chain)-1] {
		s.expiries = append(s.expiries, newCertExpiry("peer", s.certFile, c))
	}
}

// localCertChain returns this node's certificate and its intermediate certificates.
func (s *tlsState) localCertChain() []*x509.Certificate {
	chain := []*x509.Certificate{s.keyPair.Leaf}
	for _, raw := range s.keyPair.Certificate[1:] {
		if c, err := x509.ParseCertificate(raw); err == nil { // a peer would also skip one that does not parse
			chain = append(chain, c)
		}
	}
	return chain
}

func readPEM(flag, file string) ([]byte, error) {
	content, err := reload.ReadPEM(file)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", flag, err)
	}
	return content, nil
}

// CertExpiry describes when a certificate in use expires.
type CertExpiry struct {
	Purpose  string // "ca" (this node's CA), "peer" (its certificate or an intermediate) or "api"
	File     string
	NotAfter time.Time
	Lifetime time.Duration // from NotBefore to NotAfter
}

// RenewAt returns the time at which the certificate should be replaced: ExpiryWarningPeriod before it expires or, for a
// short-lived certificate, when a third of its lifetime remains.
func (e CertExpiry) RenewAt() time.Time {
	return e.NotAfter.Add(-min(ExpiryWarningPeriod, e.Lifetime/3))
}

func newCertExpiry(use, file string, c *x509.Certificate) CertExpiry {
	return CertExpiry{use, file, c.NotAfter, c.NotAfter.Sub(c.NotBefore)}
}

// Expiries lists the expiry of this node's certificate and of those that it depends on, starting with the CA. The
// list is empty with a shared secret, whose certificates do not expire.
func (m *Manager) Expiries() []CertExpiry { return slices.Clone(m.currentState.Load().expiries) }

// DescribeExpiries returns one message about the certificates that have expired and one about those that expire soon.
// Each includes the remedy, and is empty if there are no such certificates.
func DescribeExpiries(now time.Time, expiries []CertExpiry) (expired, expiring string) {
	var expiredMsgs, expiringMsgs []string
	for _, e := range expiries {
		switch {
		case now.After(e.NotAfter):
			expiredMsgs = append(expiredMsgs, fmt.Sprintf("the certificate in %s expired on %s",
				e.File, e.NotAfter.Format(time.DateOnly)))
		case now.After(e.RenewAt()):
			expiringMsgs = append(expiringMsgs, fmt.Sprintf("the certificate in %s expires on %s",
				e.File, e.NotAfter.Format(time.DateOnly)))
		}
	}
	return joinExpiryMessages(expiredMsgs), joinExpiryMessages(expiringMsgs)
}

func joinExpiryMessages(texts []string) string {
	if len(texts) == 0 {
		return ""
	}
	return strings.Join(slices.Compact(texts), ", and ") + ". To fix: replace the file; it is reloaded without a restart"
}

// logCredentialProblems logs why changed files could not be loaded and which certificates expire soon.
func (m *Manager) logCredentialProblems(reloadErr error) {
	if reloadErr != nil {
		m.log.Error("failed to reload "+m.credentialKind, "err", reloadErr,
			"hint", "the previous credentials stay in effect until this process exits; fix the file, or the next start will fail")
	}
	LogExpiryWarnings(m.log, m.now(), m.Expiries())
}

// LogExpiryWarnings logs the messages from DescribeExpiries as warnings.
func LogExpiryWarnings(log *slog.Logger, now time.Time, expiries []CertExpiry) {
	expired, expiring := DescribeExpiries(now, expiries)
	if expired != "" {
		log.Warn("certificates have expired; new connections are rejected", "details", expired)
	}
	if expiring != "" {
		log.Warn("certificates expire soon", "details", expiring)
	}
}
