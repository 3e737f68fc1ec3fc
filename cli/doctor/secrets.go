package doctor

import (
	"context"
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/peer/mtls"
)

// checkPeerTLS loads the peer secret or certificates in the same way as a node does.
func (d *checker) checkPeerTLS(ctx context.Context) {
	c := &d.cfg
	t, err := c.PeerTrust(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		d.fail(PeerTrust, "", "", "%v", err)
		return
	case t != nil:
		d.security = t
		d.warnWorldReadable(PeerTrust, c.PeerSecretFile, c.PeerTLSKey)
		for _, e := range t.Expiries() {
			d.checkExpiry(PeerTrust, e.File, e.NotAfter)
		}
		d.ok(PeerTrust, "", "the peer secret or certificates are valid")
		return
	}
	d.security = peer.Plain{}
	switch {
	case c.PeerInsecure:
		d.warn(PeerTrust, "give all sidecars the same --peer-secret-file, or certificates",
			"peer traffic is unencrypted, and anyone who can reach the peer port is trusted")
	case c.PeersClosed:
		d.ok(PeerTrust, "", "the peer port stays closed, so no node can join this single-node cluster")
	default:
		d.ok(PeerTrust, "", "peer traffic is unencrypted on loopback, so all local users are trusted")
	}
}

// checkAPICertificate checks that the API certificate is usable.
func (d *checker) checkAPICertificate(ctx context.Context) {
	cert, err := d.cfg.APICertificate(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		d.fail(APICertificate, "", "correct --api-tls-cert and --api-tls-key", "the certificate cannot be used: %v", err)
	case cert != nil:
		d.warnWorldReadable(APICertificate, d.cfg.APITLSKey)
		d.checkExpiry(APICertificate, d.cfg.APITLSCert, cert.NotAfter())
	}
}

// checkAPIKeys checks the API key file.
func (d *checker) checkAPIKeys(ctx context.Context) {
	ring, err := d.cfg.APIKeys(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		d.fail(APIKeys, "", "", "the file cannot be used: %v", err)
	case ring != nil:
		d.warnWorldReadable(APIKeys, d.cfg.APIAuthFile)
		d.ok(APIKeys, "", "API keys in %s: %d", d.cfg.APIAuthFile, ring.Len())
	}
}

// checkExpiry checks a certificate's expiration time.
func (d *checker) checkExpiry(c Check, file string, notAfter time.Time) {
	const replace = "replace the file; it is reloaded without a restart"
	date := notAfter.UTC().Format(time.DateTime)
	switch left := time.Until(notAfter); {
	case left < 0:
		d.fail(c, "", replace, "%s has a certificate that expired at %s", file, date)
	case left < mtls.ExpiryWarning:
		d.warn(c, replace, "%s has a certificate that expires soon, at %s", file, date)
	default:
		d.ok(c, "", "%s has a certificate that is valid until %s", file, date)
	}
}

func (d *checker) warnWorldReadable(c Check, files ...string) {
	for _, file := range mtls.WorldReadable(files...) {
		d.warn(c, "chmod 600 "+file, "%s is world-readable", file)
	}
}
