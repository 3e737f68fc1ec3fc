package client

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// WithCA verifies the sidecar's certificate against the given PEM-encoded CA certificates instead of the system
// roots. It implies TLS: an address without a scheme means https://, and [New] rejects any other scheme. For a TLS
// configuration that the options do not cover, use [WithTransport].
func WithCA(pem []byte) Option {
	return func(c *Client) {
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(pem) {
			c.optionErr = errors.Join(c.optionErr, errors.New("no PEM-encoded CA certificate found"))
			return
		}
		c.tlsConfig = cmp.Or(c.tlsConfig, new(tls.Config))
		c.tlsConfig.RootCAs = pool
	}
}

// WithClientCertificate authenticates with a certificate instead of an API key, to a sidecar that was started with
// --api-client-ca. certFile holds the chain, leaf first, and keyFile the unencrypted private key, both in PEM format.
// [New] fails unless they match. Like [WithCA], this option implies TLS.
//
// The files are reread for every request, so the certificate can be renewed while locks are held. While they are
// unreadable or do not match, as in the middle of a renewal, the client uses the previous pair until that expires.
func WithClientCertificate(certFile, keyFile string) Option {
	return func(c *Client) {
		c.clientCert = &clientCertificate{certFile: certFile, keyFile: keyFile}
		c.clientCert.reload()
		c.optionErr = errors.Join(c.optionErr, c.clientCert.loadErr)
		c.tlsConfig = cmp.Or(c.tlsConfig, new(tls.Config))
		c.tlsConfig.GetClientCertificate = c.clientCert.get
	}
}

// clientCertificate is the latest matching pair from a certificate file and a key file. It is safe for concurrent use.
type clientCertificate struct {
	certFile, keyFile string

	mu              sync.Mutex
	pair            *tls.Certificate
	certPEM, keyPEM []byte // from which pair was loaded
	loadErr         error  // of the latest reload
}

// reload reads the files, and reports whether it has replaced the pair.
func (c *clientCertificate) reload() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous := c.pair
	c.loadErr = nil
	if err := c.loadLocked(); err != nil {
		c.loadErr = fmt.Errorf("failed to load the client certificate %s with the key %s: %w", c.certFile, c.keyFile, err)
	}
	return c.pair != previous
}

func (c *clientCertificate) loadLocked() error {
	certPEM, err := os.ReadFile(c.certFile)
	if err != nil {
		return err
	}
	keyPEM, err := os.ReadFile(c.keyFile)
	if err != nil {
		return err
	}
	if c.pair != nil && bytes.Equal(certPEM, c.certPEM) && bytes.Equal(keyPEM, c.keyPEM) {
		return nil
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return err
	}
	// A program's GODEBUG settings can keep X509KeyPair from setting Leaf.
	if pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0]); err != nil {
		return err
	}
	c.pair = &pair
	c.certPEM = certPEM
	c.keyPEM = keyPEM
	return nil
}

// get returns the pair for a handshake. If that has expired and its successor is incomplete, get fails like a dial,
// which is retried, whereas the sidecar's rejection of the expired pair would be final.
func (c *clientCertificate) get(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loadErr != nil && !time.Now().Before(c.pair.Leaf.NotAfter) {
		return nil, &net.OpError{Op: "dial", Err: c.loadErr}
	}
	return c.pair, nil
}
