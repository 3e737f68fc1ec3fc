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

// verifyError is the reason why a certificate was rejected. Its text completes a sentence that starts with "its
// certificate".
type verifyError struct {
	reason string
	issuer string // the certificate's issuer, if that secret or CA is unknown here
}

func (r *verifyError) Error() string { return r.reason }

func (r *verifyError) UnknownIssuer() string { return r.issuer }

// verifyPeerChain verifies a peer's certificate chain, which starts with its leaf certificate. All errors are of type
// *verifyError.
func (s *tlsState) verifyPeerChain(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return &verifyError{reason: "is missing: is it a sidelock node?"}
	}
	leaf := chain[0]
	// A peer is both client and server. A certificate for only one of these would fail later.
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := s.buildChains(chain, usage); err != nil {
			r := &verifyError{reason: s.explainX509Error(leaf, err)}
			if errors.As(err, new(x509.UnknownAuthorityError)) {
				r.issuer = leaf.Issuer.String()
			}
			return r
		}
	}
	if s.secretIDs != nil {
		return nil // every node with the secret belongs to the cluster
	}
	id, err := parseIdentity(leaf)
	if err != nil {
		return &verifyError{reason: err.Error()}
	}
	if id.cluster != s.identity.cluster {
		return &verifyError{
			reason: fmt.Sprintf(
				"is for cluster %s, but this node's is for cluster %s: correct --join, "+
					"or issue a certificate for the right cluster",
				quote(id.cluster), quote(s.identity.cluster))}
	}
	return nil
}

// buildChains returns the verified chains from the first certificate in chain to an accepted CA.
func (s *tlsState) buildChains(chain []*x509.Certificate, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: s.roots, Intermediates: intermediates, CurrentTime: s.now(),
		KeyUsages: []x509.ExtKeyUsage{usage}})
}

// explainX509Error explains a verification error from package x509.
func (s *tlsState) explainX509Error(leaf *x509.Certificate, err error) string {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	// If one side uses a secret and the other uses certificates, report only that.
	case s.secretIDs != nil && !isSecretDerived(leaf):
		return fmt.Sprintf("(issuer %s) is not derived from a secret, but this node uses one: %s", quote(leaf.Issuer.String()),
			s.mismatchHint())
	case s.secretIDs == nil && isSecretDerived(leaf):
		return "is derived from a --peer-secret-file, but this node uses certificate files: " + s.mismatchHint()
	case isInvalid && invalid.Reason == x509.Expired:
		return s.explainExpired(leaf, invalid.Cert)
	case isInvalid && invalid.Reason == x509.IncompatibleUsage:
		return "is not valid for both client and server use: its extendedKeyUsage must name serverAuth and clientAuth, " +
			"or be absent"
	case !unknown:
		return fmt.Sprintf("is not accepted: %v", err)
	case s.secretIDs != nil:
		return fmt.Sprintf(
			"is derived from a different secret, %s, but this node accepts %s: give both the same --peer-secret-file",
			quote(leaf.Issuer.CommonName), strings.Join(s.secretIDs, ", "))
	}
	return fmt.Sprintf(
		"(issuer %s) is not signed by any CA in this node's %s: add its CA to the --peer-tls-ca file, "+
			"or issue it a certificate from one of those CAs",
		quote(leaf.Issuer.String()), s.caFile)
}

func (s *tlsState) explainExpired(leaf, c *x509.Certificate) string {
	prefix := ""
	if !c.Equal(leaf) {
		prefix = fmt.Sprintf("does not chain to a currently valid CA: the certificate of %s ", quote(c.Subject.String()))
	}
	now := s.now()
	if now.Before(c.NotBefore) {
		return fmt.Sprintf(
			"%sis not valid before %s, and the local time is %s: correct the clock on this node or on the issuer, or wait",
			prefix, formatTime(c.NotBefore), formatTime(now))
	}
	return fmt.Sprintf("%sexpired at %s, and the local time is %s: issue a new one, "+
		"which a running sidecar reloads automatically", prefix,
		formatTime(c.NotAfter), formatTime(now))
}

func (s *tlsState) mismatchHint() string {
	if s.secretIDs != nil {
		return "give all nodes the same --peer-secret-file"
	}
	return "give all nodes --peer-tls-ca, --peer-tls-cert and --peer-tls-key, with certificates for the same cluster"
}

func isSecretDerived(c *x509.Certificate) bool {
	return slices.Contains(c.Issuer.Organization, secretOrganization)
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// uriScheme is the scheme of the URI that names cluster and node in a certificate.
const uriScheme = "sidelock"

const uriHint = "it must have exactly one URI SAN, sidelock://CLUSTER or sidelock://CLUSTER/NODE"

// certIdentity is the cluster and node named in a certificate.
type certIdentity struct {
	cluster string
	node    string // empty means any node of the cluster
}

func (id certIdentity) String() string {
	if id.node == "" {
		return uriScheme + "://" + id.cluster
	}
	return uriScheme + "://" + id.cluster + "/" + id.node
}

// parseIdentity returns the identity in a certificate and rejects ambiguous ones. For example, an empty NODE from a
// template with an unset variable would otherwise match every node.
func parseIdentity(c *x509.Certificate) (certIdentity, error) {
	var found []*url.URL
	for _, u := range c.URIs {
		if u.Scheme == uriScheme {
			found = append(found, u)
		}
	}
	if len(found) != 1 {
		return certIdentity{}, fmt.Errorf("names %d sidelock clusters: %s", len(found), uriHint)
	}
	u := found[0]
	node, hasNode := strings.CutPrefix(u.Path, "/")
	if u.Host == "" || u.Port() != "" || u.User != nil || u.Opaque != "" || u.RawQuery != "" || u.ForceQuery ||
		u.Fragment != "" || hasNode && node == "" {
		return certIdentity{}, fmt.Errorf("has the malformed name %s: %s", quote(u.String()), uriHint)
	}
	return certIdentity{cluster: u.Host, node: node}, nil
}

// quote truncates and quotes text from an untrusted peer so that it is safe to log.
func quote(s string) string {
	if len(s) > maxQuotedBytes {
		s = s[:maxQuotedBytes] + "…"
	}
	return fmt.Sprintf("%q", s)
}
