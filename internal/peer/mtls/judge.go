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

// refusal is the reason why a certificate is not accepted. Its text continues a sentence that
// begins with "its certificate".
type refusal struct {
	why    string
	issuer string // of the certificate, if this node does not know its secret or CA
}

func (r *refusal) Error() string { return r.why }

func (r *refusal) UnknownIssuer() string { return r.issuer }

// vet checks the certificate chain of a peer, which begins with the peer's own certificate. Its
// errors are of type *refusal.
func (n *terms) vet(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return &refusal{why: "is missing: is it a sidelock node?"}
	}
	leaf := chain[0]
	// A peer is both client and server. A certificate for only one of these would fail later.
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := n.trace(chain, usage); err != nil {
			r := &refusal{why: n.whyNot(leaf, err)}
			if errors.As(err, new(x509.UnknownAuthorityError)) {
				r.issuer = leaf.Issuer.String()
			}
			return r
		}
	}
	if n.accepted != nil {
		return nil // every node with the secret belongs to the group
	}
	of, err := nameIn(leaf)
	if err != nil {
		return &refusal{why: err.Error()}
	}
	if of.cluster != n.name.cluster {
		return &refusal{
			why: fmt.Sprintf(
				"is of cluster %s, and that of this node of cluster %s: correct --join, or issue a certificate for the right cluster",
				quote(of.cluster), quote(n.name.cluster))}
	}
	return nil
}

// trace returns the ways from the first certificate of a chain to an accepted CA.
func (n *terms) trace(chain []*x509.Certificate, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: n.roots, Intermediates: between, CurrentTime: n.now(),
		KeyUsages: []x509.ExtKeyUsage{usage}})
}

// whyNot explains an error of package x509.
func (n *terms) whyNot(leaf *x509.Certificate, err error) string {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	// If the certificate is from the other kind of source, report only that.
	case n.accepted != nil && !fromSecret(leaf):
		return fmt.Sprintf("(issuer %s) comes from no secret, and this node goes by one: %s", quote(leaf.Issuer.String()),
			n.setUpAlike())
	case n.accepted == nil && fromSecret(leaf):
		return "comes from a --peer-secret-file, and this node goes by certificates: " + n.setUpAlike()
	case isInvalid && invalid.Reason == x509.Expired:
		return n.outOfDate(leaf, invalid.Cert)
	case isInvalid && invalid.Reason == x509.IncompatibleUsage:
		return "is not for both sides of a connection: its extendedKeyUsage must name serverAuth and clientAuth, or be absent"
	case !unknown:
		return fmt.Sprintf("is not accepted: %v", err)
	case n.accepted != nil:
		return fmt.Sprintf(
			"comes from another secret, %s, than this node accepts, %s: give both the same --peer-secret-file",
			quote(leaf.Issuer.CommonName), strings.Join(n.accepted, ", "))
	}
	return fmt.Sprintf(
		"(issuer %s) is from none of the CAs that this node has in %s: add its CA to the file of --peer-tls-ca, or issue it a certificate from one of those",
		quote(leaf.Issuer.String()), n.ca)
}

func (n *terms) outOfDate(leaf, c *x509.Certificate) string {
	which := ""
	if !c.Equal(leaf) {
		which = fmt.Sprintf("cannot be traced to a CA in date: that of %s ", quote(c.Subject.String()))
	}
	now := n.now()
	if now.Before(c.NotBefore) {
		return fmt.Sprintf(
			"%sis not valid before %s, and this clock says %s: correct the clock that is wrong, here or where it was issued, or wait",
			which, stamp(c.NotBefore), stamp(now))
	}
	return fmt.Sprintf("%sexpired at %s, and this clock says %s: issue a new one, which a running sidecar reads by itself", which,
		stamp(c.NotAfter), stamp(now))
}

func (n *terms) setUpAlike() string {
	if n.accepted != nil {
		return "give all nodes the same --peer-secret-file"
	}
	return "give all nodes --peer-tls-ca, --peer-tls-cert and --peer-tls-key, with certificates of one cluster"
}

func fromSecret(c *x509.Certificate) bool {
	return slices.Contains(c.Issuer.Organization, secretOrganization)
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// scheme is the scheme of the URI that names cluster and node in a certificate.
const scheme = "sidelock"

const howToName = "put one URI SAN sidelock://CLUSTER or sidelock://CLUSTER/NODE into it"

// name is the cluster and the node that a certificate names.
type name struct {
	cluster string
	node    string // "": any node of the cluster
}

func (n name) String() string {
	if n.node == "" {
		return scheme + "://" + n.cluster
	}
	return scheme + "://" + n.cluster + "/" + n.node
}

// nameIn returns the name in a certificate. It refuses doubtful names. For example, an empty NODE,
// from a template whose variable was not set, would otherwise match every node.
func nameIn(c *x509.Certificate) (name, error) {
	var found []*url.URL
	for _, u := range c.URIs {
		if u.Scheme == scheme {
			found = append(found, u)
		}
	}
	if len(found) != 1 {
		return name{}, fmt.Errorf("names %d sidelock clusters: %s", len(found), howToName)
	}
	u := found[0]
	node, hasNode := strings.CutPrefix(u.Path, "/")
	if u.Host == "" || u.Port() != "" || u.User != nil || u.Opaque != "" || u.RawQuery != "" || u.ForceQuery ||
		u.Fragment != "" || hasNode && node == "" {
		return name{}, fmt.Errorf("has the malformed name %s: %s", quote(u.String()), howToName)
	}
	return name{cluster: u.Host, node: node}, nil
}

// quote makes text from an unknown peer safe for a log.
func quote(s string) string {
	if len(s) > maxQuoted {
		s = s[:maxQuoted] + "…"
	}
	return fmt.Sprintf("%q", s)
}
