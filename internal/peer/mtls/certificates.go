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

// loadCertificates makes terms from certificates. It checks this node's certificate like that of a
// peer, because the peers would refuse it too, and their message would be in another log.
func loadCertificates(caFile, certFile, keyFile string, now func() time.Time) (*terms, error) {
	n := &terms{ca: caFile, cert: certFile, now: now, permissions: ReadableByAll(keyFile)}
	if err := n.loadCAs(caFile); err != nil {
		return nil, err
	}
	if err := n.loadOwn(certFile, keyFile); err != nil {
		return nil, err
	}
	if err := n.vet(n.chain()); err != nil {
		return nil, fmt.Errorf("this node's certificate in %s would be refused by its peers: it %w", certFile, err)
	}
	n.listExpiries()
	n.configure()
	return n, nil
}

func (n *terms) loadCAs(file string) error {
	content, err := readPEM("--peer-tls-ca", file)
	if err != nil {
		return err
	}
	n.roots = x509.NewCertPool()
	count := 0
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			return fmt.Errorf(
				"%s holds a private key: with a CA's key, anybody can create members; keep it away from the nodes, and put only certificates into --peer-tls-ca", file)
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
				"%s (--peer-tls-ca), certificate %d (subject %s) is not that of a CA: it lacks basicConstraints CA:TRUE", file, count+1,
				quote(c.Subject.String()))
		}
		count++
		n.roots.AddCert(c)
	}
	if count == 0 {
		return fmt.Errorf("%s (--peer-tls-ca) holds no certificate in PEM: put those of the CAs there", file)
	}
	return nil
}

func (n *terms) loadOwn(certFile, keyFile string) error {
	cert, err := readPEM("--peer-tls-cert", certFile)
	if err != nil {
		return err
	}
	key, err := readPEM("--peer-tls-key", keyFile)
	if err != nil {
		return err
	}
	if n.own, err = tls.X509KeyPair(cert, key); err != nil {
		return fmt.Errorf(
			"%s (--peer-tls-cert) and %s (--peer-tls-key) are no certificate with its private key, which must not be encrypted: %w",
			certFile, keyFile, err)
	}
	if n.name, err = nameIn(n.own.Leaf); err != nil {
		return fmt.Errorf("this node's certificate in %s (--peer-tls-cert) %w", certFile, err)
	}
	return nil
}

// listExpiries sets expiries. Of several ways from this node's certificate to a CA, that of the CA that ends
// last counts.
func (n *terms) listExpiries() {
	ways, _ := n.trace(n.chain(), x509.ExtKeyUsageServerAuth) // vet has found one
	ca := func(way []*x509.Certificate) *x509.Certificate { return way[len(way)-1] }
	way := slices.MaxFunc(ways, func(a, b []*x509.Certificate) int { return ca(a).NotAfter.Compare(ca(b).NotAfter) })
	n.expiries = []Expiry{expiryOf("ca", n.ca, ca(way))}
	for _, c := range way[:len(way)-1] {
		n.expiries = append(n.expiries, expiryOf("peer", n.cert, c))
	}
}

// chain returns this node's certificate and its intermediate certificates.
func (n *terms) chain() []*x509.Certificate {
	chain := []*x509.Certificate{n.own.Leaf}
	for _, raw := range n.own.Certificate[1:] {
		if c, err := x509.ParseCertificate(raw); err == nil { // a peer cannot parse it either, and uses the others
			chain = append(chain, c)
		}
	}
	return chain
}

func readPEM(flag, file string) ([]byte, error) {
	content, err := reload.Read(file)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", flag, err)
	}
	if block, _ := pem.Decode(content); block == nil {
		return nil,
			fmt.Errorf(
				"%s (%s) holds nothing in PEM, which would begin with -----BEGIN: if it is in DER, convert it with openssl", file,
				flag)
	}
	return content, nil
}

// Expiry is the end of a certificate in use.
type Expiry struct {
	Use      string // "ca": the CA of this node's certificate; "peer": that one or an intermediate one; "api": the API's
	File     string
	NotAfter time.Time
	Life     time.Duration // from its beginning to NotAfter
}

// Due returns when it is time to replace the certificate: ExpiryWarning before the end, or for the last third
// of a short life.
func (e Expiry) Due() time.Time { return e.NotAfter.Add(-min(ExpiryWarning, e.Life/3)) }

func expiryOf(use, file string, c *x509.Certificate) Expiry {
	return Expiry{use, file, c.NotAfter, c.NotAfter.Sub(c.NotBefore)}
}

// Expiries lists the ends of this node's certificate and of those that it depends on, that of the CA first.
// With a secret there are none, because its certificates do not expire.
func (t *Trust) Expiries() []Expiry { return slices.Clone(t.inForce.Load().expiries) }

// DescribeEnds returns a text about the certificates that have ended, and one about those that end
// soon. Each says what to do, and is empty if there are none.
func DescribeEnds(now time.Time, all []Expiry) (ended, soon string) {
	var over, near []string
	for _, e := range all {
		switch {
		case now.After(e.NotAfter):
			over = append(over, fmt.Sprintf("the certificate in %s ended on %s", e.File, e.NotAfter.Format(time.DateOnly)))
		case now.After(e.Due()):
			near = append(near, fmt.Sprintf("the certificate in %s ends on %s", e.File, e.NotAfter.Format(time.DateOnly)))
		}
	}
	return joinEnds(over), joinEnds(near)
}

func joinEnds(texts []string) string {
	if len(texts) == 0 {
		return ""
	}
	return strings.Join(slices.Compact(texts), ", and ") + ": replace the file, which is read again without a restart"
}

// remind logs why changed files cannot be used, and which certificates expire soon.
func (t *Trust) remind(fault error) {
	if fault != nil {
		t.log.Error("the new "+t.what+
			" cannot be used: the old one stays in force until this process ends, and it could not start again", "err", fault)
	}
	WarnExpiring(t.log, t.now(), t.Expiries())
}

// WarnExpiring logs what DescribeEnds returns.
func WarnExpiring(log *slog.Logger, now time.Time, all []Expiry) {
	ended, soon := DescribeEnds(now, all)
	if ended != "" {
		log.Warn("certificates have ended: new connections are refused", "which", ended)
	}
	if soon != "" {
		log.Warn("certificates end soon", "which", soon)
	}
}
