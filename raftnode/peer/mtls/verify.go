package mtls

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// verifyError is the reason why a certificate was rejected. Its text is a sentence without a subject, such as "is
// missing". Callers prefix it with a subject such as "its certificate".
type verifyError struct {
	reason        string
	unknownIssuer string // the certificate's issuer, if this node does not trust that issuer
}

func (e *verifyError) Error() string { return e.reason }

func (e *verifyError) UnknownIssuer() string { return e.unknownIssuer }

// verifyPeerChain verifies a peer's certificate chain, which starts with its leaf certificate. All errors are of type
// *verifyError.
func (s *tlsState) verifyPeerChain(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return &verifyError{reason: "is missing: is it a sidelock node?"}
	}
	leaf := chain[0]
	// Every node acts as both client and server, so require both usages. A certificate with only one of them would
	// be accepted now but rejected when a connection is made in the other direction.
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := s.buildChains(chain, usage); err != nil {
			r := &verifyError{reason: s.explainX509Error(leaf, err)}
			if errors.As(err, new(x509.UnknownAuthorityError)) {
				r.unknownIssuer = leaf.Issuer.String()
			}
			return r
		}
	}
	if s.secretFingerprints != nil {
		return nil // every node with the secret belongs to the cluster
	}
	id, err := parseIdentity(leaf)
	if err != nil {
		return &verifyError{reason: err.Error()}
	}
	if id.cluster != s.identity.cluster {
		return &verifyError{
			reason: fmt.Sprintf(
				"is for cluster %s, but this node's is for cluster %s. To fix: correct --join, "+
					"or issue a certificate for the right cluster",
				quoteUntrusted(id.cluster), quoteUntrusted(s.identity.cluster))}
	}
	return nil
}

// buildChains returns the verified chains from the first certificate in chain to an accepted CA.
func (s *tlsState) buildChains(chain []*x509.Certificate, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	return chain[0].Verify(x509.VerifyOptions{
		Roots:         s.rootCAs,
		Intermediates: intermediates,
		CurrentTime:   s.now(),
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
}

// explainX509Error explains a verification error from package x509.
func (s *tlsState) explainX509Error(leaf *x509.Certificate, err error) string {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	// If one side uses a shared secret and the other uses certificate files, report that mismatch instead of the x509
	// error that it causes.
	case s.secretFingerprints != nil && !isSecretDerived(leaf):
		return fmt.Sprintf("(issuer %s) is not derived from a secret, but this node uses one. To fix: %s",
			quoteUntrusted(leaf.Issuer.String()), s.securityMismatchHint())
	case s.secretFingerprints == nil && isSecretDerived(leaf):
		return "is derived from a --peer-secret-file, but this node uses certificate files. To fix: " + s.securityMismatchHint()
	case isInvalid && invalid.Reason == x509.Expired:
		return s.explainExpiredCert(leaf, invalid.Cert)
	case isInvalid && invalid.Reason == x509.IncompatibleUsage:
		return "is not valid for both client and server use: its extendedKeyUsage must name serverAuth and clientAuth, " +
			"or be absent"
	case !unknown:
		return fmt.Sprintf("is not accepted: %v", err)
	case s.secretFingerprints != nil:
		return fmt.Sprintf(
			"is derived from a different secret, %s, but this node accepts %s. To fix: give both the same --peer-secret-file",
			quoteUntrusted(leaf.Issuer.CommonName), strings.Join(s.secretFingerprints, ", "))
	}
	return fmt.Sprintf(
		"(issuer %s) is not signed by any CA in this node's %s. To fix: add its CA to the --peer-tls-ca file, "+
			"or issue it a certificate from one of those CAs",
		quoteUntrusted(leaf.Issuer.String()), s.caFile)
}

func (s *tlsState) explainExpiredCert(leaf, c *x509.Certificate) string {
	prefix := ""
	if !c.Equal(leaf) {
		prefix = fmt.Sprintf("does not chain to a currently valid CA: the certificate of %s ", quoteUntrusted(c.Subject.String()))
	}
	now := s.now()
	if now.Before(c.NotBefore) {
		return fmt.Sprintf(
			"%sis not valid before %s, and the local time is %s. "+
				"To fix: correct the clock on this node or on the issuer, or wait",
			prefix, formatTime(c.NotBefore), formatTime(now))
	}
	return fmt.Sprintf("%sexpired at %s, and the local time is %s. To fix: issue a new one, "+
		"which a running sidecar reloads automatically", prefix,
		formatTime(c.NotAfter), formatTime(now))
}

// securityMismatchHint returns the advice for a peer that uses a different security mode (plaintext, shared secret or
// certificate files) than this node.
func (s *tlsState) securityMismatchHint() string {
	if s.secretFingerprints != nil {
		return "give all nodes the same --peer-secret-file"
	}
	return "give all nodes --peer-tls-ca, --peer-tls-cert and --peer-tls-key, with certificates for the same cluster"
}

func isSecretDerived(c *x509.Certificate) bool {
	return slices.Contains(c.Issuer.Organization, derivedCertOrganization)
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// identityURIScheme is the scheme of the URI that names cluster and node in a certificate.
const identityURIScheme = "sidelock"

const identityURIHint = "it must have exactly one URI SAN, sidelock://CLUSTER or sidelock://CLUSTER/NODE"

// certIdentity is the cluster and node named in a certificate.
type certIdentity struct {
	cluster string
	node    string // empty means any node of the cluster
}

func (id certIdentity) String() string {
	if id.node == "" {
		return identityURIScheme + "://" + id.cluster
	}
	return identityURIScheme + "://" + id.cluster + "/" + id.node
}

// parseIdentity returns the cluster and node that are named in a certificate's sidelock:// URI. It rejects URIs
// that are ambiguous. For example, a template with an unset variable can produce sidelock://CLUSTER/, which would
// otherwise be valid for every node.
func parseIdentity(c *x509.Certificate) (certIdentity, error) {
	var found []*url.URL
	for _, u := range c.URIs {
		if u.Scheme == identityURIScheme {
			found = append(found, u)
		}
	}
	if len(found) != 1 {
		return certIdentity{}, fmt.Errorf("names %d sidelock clusters: %s", len(found), identityURIHint)
	}
	u := found[0]
	node, hasNode := strings.CutPrefix(u.Path, "/")
	if u.Host == "" || u.Port() != "" || u.User != nil || u.Opaque != "" || u.RawQuery != "" || u.ForceQuery ||
		u.Fragment != "" || hasNode && node == "" {
		return certIdentity{}, fmt.Errorf("has the malformed name %s: %s", quoteUntrusted(u.String()), identityURIHint)
	}
	return certIdentity{cluster: u.Host, node: node}, nil
}

// maxQuotedBytes is the maximum length of text from an untrusted peer that is included in a message.
const maxQuotedBytes = 80

// quoteUntrusted truncates and quotes text from an untrusted peer so that it is safe to log.
func quoteUntrusted(s string) string {
	if len(s) > maxQuotedBytes {
		s = s[:maxQuotedBytes] + "…"
	}
	return fmt.Sprintf("%q", s)
}
