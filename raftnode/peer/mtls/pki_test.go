package mtls

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net/url"
	"path/filepath"
	"testing"
	"time"
)

// testCA is a certificate authority for tests.
type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pem  string // its certificate in PEM
}

var bothUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}

// newTestCA creates a CA that is signed by parent, or self-signed if parent is nil.
func newTestCA(t *testing.T, name string, parent *testCA, change func(*x509.Certificate)) *testCA {
	t.Helper()
	a := &testCA{t: t, key: newKey(t)}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign}
	if parent == nil {
		a.cert = signCertificate(t, template, template, a.key, a.key, change)
	} else {
		a.cert = signCertificate(t, template, parent.cert, a.key, parent.key, change)
	}
	a.pem = encodePEM("CERTIFICATE", a.cert.Raw)
	return a
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return key
}

// signCertificate signs a template. Unless change overrides it, the certificate is valid from an hour ago for a year.
func signCertificate(t *testing.T, template, parent *x509.Certificate, own, signer *ecdsa.PrivateKey,
	change func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(365*24*time.Hour)
	if change != nil {
		change(template)
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, parent, own.Public(), signer)
	must(t, err)
	c, err := x509.ParseCertificate(raw)
	must(t, err)
	return c
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// pemKeyPair is a certificate and its key in PEM.
type pemKeyPair struct{ cert, key string }

// issue creates a node certificate. If uri is empty, the certificate has no identity.
func (ca *testCA) issue(uri string, change func(*x509.Certificate)) pemKeyPair {
	ca.t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "a node"}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: bothUsages}
	if uri != "" {
		u, err := url.Parse(uri)
		must(ca.t, err)
		template.URIs = []*url.URL{u}
	}
	key := newKey(ca.t)
	c := signCertificate(ca.t, template, ca.cert, key, ca.key, change)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(ca.t, err)
	return pemKeyPair{encodePEM("CERTIFICATE", c.Raw), encodePEM("PRIVATE KEY", der)}
}

// certFiles holds the paths of one node's certificate files.
type certFiles struct{ ca, cert, key string }

func newCertFiles(t *testing.T, node pemKeyPair, cas ...*testCA) certFiles {
	t.Helper()
	dir := t.TempDir()
	f := certFiles{filepath.Join(dir, "ca.crt"), filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")}
	f.writeCAs(t, cas...)
	f.writeKeyPair(t, node)
	return f
}

func (f certFiles) writeCAs(t *testing.T, cas ...*testCA) {
	t.Helper()
	all := ""
	for _, a := range cas {
		all += a.pem
	}
	writeFile(t, f.ca, all)
}

func (f certFiles) writeKeyPair(t *testing.T, node pemKeyPair) {
	t.Helper()
	writeFile(t, f.cert, node.cert)
	writeFile(t, f.key, node.key)
}

func (f certFiles) open(t *testing.T, opts ...Option) (*Manager, *logRecorder, <-chan struct{}) {
	t.Helper()
	return openManager(t, func(log *slog.Logger) (*Manager, error) {
		return FromCertificates(t.Context(), f.ca, f.cert, f.key, log, opts...)
	})
}

func managerFromCertificate(t *testing.T, node pemKeyPair, cas ...*testCA) *Manager {
	t.Helper()
	tr, _, _ := newCertFiles(t, node, cas...).open(t)
	return tr
}

// withClockOffset skews a node's clock by d.
func withClockOffset(d time.Duration) Option {
	return func(o *options) { o.now = func() time.Time { return time.Now().Add(d) } }
}

// unvalidatedManager returns a Manager that presents its certificate without validating it, as another program might,
// and accepts the same peers as a node of the cluster.
func unvalidatedManager(t *testing.T, node pemKeyPair, cluster string, cas ...*testCA) *Manager {
	t.Helper()
	f := newCertFiles(t, node, cas...)
	n := &tlsState{caFile: f.ca, certFile: f.cert, now: time.Now, identity: certIdentity{cluster: cluster}}
	must(t, n.loadCAs(f.ca))
	own, err := tls.LoadX509KeyPair(f.cert, f.key)
	must(t, err)
	n.keyPair = own
	n.buildTLSConfigs()
	tr := &Manager{log: slog.New(slog.DiscardHandler), now: time.Now}
	tr.currentState.Store(n)
	return tr
}
