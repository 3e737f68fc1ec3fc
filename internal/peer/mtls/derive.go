package mtls

import (
	"crypto"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"math/big"
	"time"
)

const (
	// derivation names the purpose and the method. It must never change, because all nodes must
	// derive the same key.
	derivation = "sidelock peer CA 1"
	// secretOrganization marks certificates that come from a secret, for messages.
	secretOrganization = "sidelock peer secret"
)

// Certificates from a secret are valid at every time, so that a wrong clock keeps no node out. They
// prove that a node has the secret. Trust ends when the secret is removed.
var (
	always       = time.Date(1970, time.January, 1, 0, 0, 0, 0, time.UTC)
	forever      = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC) // "no end", by RFC 5280
	whateverTime = func() time.Time { return time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC) }
)

// derive makes terms from secrets. It accepts certificates from all of them, and issues with the
// first.
func derive(secrets []string) (*terms, error) {
	n := &terms{roots: x509.NewCertPool(), now: whateverTime}
	for i, secret := range secrets {
		ca, key, err := deriveCA(secret)
		if err != nil {
			return nil, err
		}
		n.roots.AddCert(ca)
		n.accepted = append(n.accepted, ca.Subject.CommonName)
		if i == 0 {
			if n.own, err = issue(ca, key); err != nil {
				return nil, err
			}
		}
	}
	n.configure()
	return n, nil
}

// deriveCA returns the CA of a secret. Its name is a digest of its public key, which is no secret.
func deriveCA(secret string) (*x509.Certificate, ed25519.PrivateKey, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), nil, derivation, ed25519.SeedSize)
	if err != nil {
		return nil, nil, fmt.Errorf("derive the peer CA: %w", err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	digest := sha256.Sum256(key.Public().(ed25519.PublicKey))
	ca, err := sign(&x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject: pkix.Name{Organization: []string{secretOrganization},
			CommonName: hex.EncodeToString(digest[:4])},
		SubjectKeyId:          digest[:20],
		IsCA:                  true,
		MaxPathLenZero:        true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}, nil, key.Public(), key)
	return ca, key, err
}

// issue makes the certificate of this process, with a key that never leaves the process.
func issue(ca *x509.Certificate, caKey ed25519.PrivateKey) (tls.Certificate, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("make the peer key: %w", err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("make the peer certificate: %w", err)
	}
	leaf, err := sign(&x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{Organization: []string{secretOrganization}},
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca, public, caKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, nil
}

// sign makes a certificate that does not expire. If parent is nil, it is self-signed.
func sign(template, parent *x509.Certificate, public crypto.PublicKey, key ed25519.PrivateKey) (*x509.Certificate,
	error) {
	template.NotBefore, template.NotAfter = always, forever
	if parent == nil {
		parent = template
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
	if err != nil {
		return nil, fmt.Errorf("make a certificate from the peer secret: %w", err)
	}
	return x509.ParseCertificate(raw)
}
