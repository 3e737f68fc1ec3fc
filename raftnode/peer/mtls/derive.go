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
	// hkdfInfo names the purpose and method of the key derivation. It must never change, because all nodes must
	// derive the same key.
	hkdfInfo = "sidelock peer CA 1"
	// derivedCertOrganization is the Organization name in certificates that are derived from a secret. Error messages
	// use it to tell such certificates from those supplied by an operator.
	derivedCertOrganization = "sidelock peer secret"
)

// Certificates derived from a secret are valid at all times, so that a wrong clock cannot lock a node out. They only
// prove that a node has the secret, and are revoked by removing that secret.
var (
	minNotBefore = time.Date(1970, time.January, 1, 0, 0, 0, 0, time.UTC)
	maxNotAfter  = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC) // means "no expiration" in RFC 5280
	fixedClock   = func() time.Time { return time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC) }
)

// tlsStateFromSecrets builds a tlsState from shared secrets. It derives a CA from each secret and trusts all of them.
// This node's own certificate is issued by the CA of the first secret.
func tlsStateFromSecrets(secrets []string) (*tlsState, error) {
	s := &tlsState{rootCAs: x509.NewCertPool(), now: fixedClock}
	for i, secret := range secrets {
		ca, key, err := deriveCA(secret)
		if err != nil {
			return nil, err
		}
		s.rootCAs.AddCert(ca)
		s.secretFingerprints = append(s.secretFingerprints, ca.Subject.CommonName)
		if i == 0 {
			if s.keyPair, err = issueLeafCertificate(ca, key); err != nil {
				return nil, err
			}
		}
	}
	s.buildTLSConfigs()
	return s, nil
}

// deriveCA derives a CA certificate and its private key from a secret. The CA's common name is a digest of its
// public key, so it identifies the secret in messages without revealing it.
func deriveCA(secret string) (*x509.Certificate, ed25519.PrivateKey, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), nil, hkdfInfo, ed25519.SeedSize)
	if err != nil {
		return nil, nil, fmt.Errorf("derive the peer CA: %w", err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	digest := sha256.Sum256(key.Public().(ed25519.PublicKey))
	ca, err := signDerivedCertificate(&x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject: pkix.Name{
			Organization: []string{derivedCertOrganization},
			CommonName:   hex.EncodeToString(digest[:4]),
		},
		SubjectKeyId:          digest[:20],
		IsCA:                  true,
		MaxPathLenZero:        true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}, nil, key.Public(), key)
	return ca, key, err
}

// issueLeafCertificate creates the certificate for this process, with a key that never leaves the process.
func issueLeafCertificate(ca *x509.Certificate, caKey ed25519.PrivateKey) (tls.Certificate, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("generate peer key: %w", err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create peer certificate: %w", err)
	}
	leaf, err := signDerivedCertificate(&x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{Organization: []string{derivedCertOrganization}},
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca, public, caKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, nil
}

// signDerivedCertificate makes a certificate that does not expire. If parent is nil, it is self-signed.
func signDerivedCertificate(
	template, parent *x509.Certificate, public crypto.PublicKey, key ed25519.PrivateKey,
) (*x509.Certificate, error) {
	template.NotBefore, template.NotAfter = minNotBefore, maxNotAfter
	if parent == nil {
		parent = template
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
	if err != nil {
		return nil, fmt.Errorf("create certificate from peer secret: %w", err)
	}
	return x509.ParseCertificate(raw)
}
