package testca

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Pair is a certificate chain and its private key, in PEM format.
type Pair struct{ Cert, Key []byte }

// Files holds the paths of a [Pair].
type Files struct{ Cert, Key string }

// IssueClientCert issues a client certificate for san, which is a URI or a DNS name. The modifiers may change the template
// before it is signed.
func (ca *CA) IssueClientCert(t testing.TB, san string, modifiers ...func(*x509.Certificate)) Pair {
	t.Helper()
	uri, err := url.Parse(san)
	if err != nil {
		t.Fatal(err)
	}
	cert, key := ca.IssueServerCert(t, slices.Insert(modifiers, 0, func(c *x509.Certificate) {
		c.Subject.CommonName = "test client"
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		c.IPAddresses = nil
		c.DNSNames = []string{san}
		if strings.Contains(san, ":") {
			c.DNSNames = nil
			c.URIs = []*url.URL{uri}
		}
	})...)
	return Pair{Cert: append(cert, ca.chain...), Key: key}
}

// NewIntermediate returns a CA for client certificates that ca has signed.
func (ca *CA) NewIntermediate(t testing.TB, modifiers ...func(*x509.Certificate)) *CA {
	t.Helper()
	pair := ca.IssueClientCert(t, "intermediate", append(modifiers, func(c *x509.Certificate) {
		c.Subject.CommonName = "test intermediate"
		c.IsCA = true
		c.BasicConstraintsValid = true
		c.KeyUsage = x509.KeyUsageCertSign
	})...)
	parsed := pair.Parse(t)
	return &CA{cert: parsed.Leaf, key: parsed.PrivateKey.(*ecdsa.PrivateKey), chain: pair.Cert}
}

// Parse returns the pair in the form that package tls uses.
func (p Pair) Parse(t testing.TB) *tls.Certificate {
	t.Helper()
	parsed, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		t.Fatal(err)
	}
	return &parsed
}

// WriteFiles writes the pair to temporary files.
func (p Pair) WriteFiles(t testing.TB) Files {
	t.Helper()
	return Files{Cert: WriteFile(t, p.Cert), Key: WriteFile(t, p.Key)}
}

// WriteFile writes content to a temporary file and returns its path.
func WriteFile(t testing.TB, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
