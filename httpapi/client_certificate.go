package httpapi

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/keys"
)

// The TLS handshake only proves that a client has the private key of its certificate. Whether the certificate is valid
// is decided for each request, as in the Kubernetes API server. A connection therefore cannot outlive its certificate,
// and a client with an invalid one gets an explanation instead of a TLS alert (docs/adr/0024).

// These limits bound the memory that a connection retains, and the work of verifying its chain.
const (
	maxClientChainLength = 6
	maxClientChainBytes  = 16 << 10
	// maxParsedChainBytes applies to parsedFieldBytes. An ordinary certificate takes 3 to 5 KiB.
	maxParsedChainBytes = 28 << 10
)

func checkClientChainSize(state tls.ConnectionState) error {
	var size, parsedSize int
	for _, cert := range state.PeerCertificates {
		size += len(cert.Raw)
		parsedSize += parsedFieldBytes(cert)
	}
	if len(state.PeerCertificates) > maxClientChainLength || size > maxClientChainBytes {
		return fmt.Errorf("client certificate chain exceeds %d certificates or %d bytes",
			maxClientChainLength, maxClientChainBytes)
	}
	if parsedSize > maxParsedChainBytes {
		return errors.New("client certificate chain has too many names or extensions")
	}
	return nil
}

// parsedFieldBytes estimates the memory that the fields of a parsed certificate take in addition to their text. It
// counts ASN.1 values, which covers every kind of name and extension.
func parsedFieldBytes(cert *x509.Certificate) int {
	const (
		valueBytes  = 32
		urlBytes    = 144
		oidArcBytes = 8
	)
	size := len(cert.URIs) * urlBytes
	for pending := [][]byte{cert.RawTBSCertificate}; len(pending) > 0 && size <= maxParsedChainBytes; pending = pending[1:] {
		var value asn1.RawValue
		rest, err := asn1.Unmarshal(pending[0], &value)
		if err != nil {
			continue // the end of a list, or opaque data
		}
		size += valueBytes
		pending = append(pending, rest)
		if value.IsCompound || value.Tag == asn1.TagOctetString {
			pending = append(pending, value.Bytes)
		} else if value.Class == asn1.ClassUniversal && value.Tag == asn1.TagOID {
			size += len(value.Bytes) * oidArcBytes
		}
	}
	return size
}

// authenticateByCertificate sets req.key to the key that the connection's client certificate matches.
func (req *request) authenticateByCertificate(ring *keys.Keyring) *problem {
	conn, _ := req.httpReq.Context().Value(connContextKey{}).(*tlsConn)
	if conn == nil || conn.clientCAs == nil {
		return &problem{code: api.CodeUnauthenticated, detail: req.route.dialect().missingKeyDetail}
	}
	if p := req.verifyClientCertificate(conn); p != nil {
		return p
	}
	// Unlike a key, a certificate is something that a browser sends on behalf of any page.
	if isFromForeignPage(req.httpReq) {
		return &problem{code: api.CodeCrossOrigin}
	}
	key, release, err := ring.FindByCertificate(conn.clientCert)
	if err != nil {
		return &problem{code: api.CodeUnauthenticated, detail: err.Error()}
	}
	req.key = key
	req.releaseKey = release
	if time.Now().After(conn.reuseUntil) {
		req.ginCtx.Writer.Header().Set("Connection", "close")
	}
	return nil
}

// verifyClientCertificate sets conn.clientCert on the first request, and checks that it is still valid on later ones.
func (req *request) verifyClientCertificate(conn *tlsConn) *problem {
	if conn.clientCert != nil {
		if conn.clientCert.IsStale() {
			return &problem{code: api.CodeStaleConnection}
		}
		return nil
	}
	chain := conn.ConnectionState().PeerCertificates
	if len(chain) == 0 {
		return &problem{code: api.CodeUnauthenticated,
			detail: req.route.dialect().missingKeyDetail + ", or present a certificate from this sidecar's client CA"}
	}
	cert, err := conn.clientCAs.Verify(chain)
	if err != nil {
		req.api.log.Debug("rejected client certificate", "from", req.httpReq.RemoteAddr, "err", err)
		return &problem{code: api.CodeUnauthenticated, detail: err.Error()}
	}
	conn.clientCert = cert
	conn.reuseUntil = time.Now().Add(time.Until(cert.Expires) / 2)
	return nil
}
