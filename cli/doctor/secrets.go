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
	t, err := c.LoadPeerCredentials(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		d.reportFailure(CheckPeerTrust, "", "", "%v", err)
		return
	case t != nil:
		d.peerSecurity = t
		d.warnWorldReadable(CheckPeerTrust, c.PeerSecretFile, c.PeerTLSKey)
		for _, e := range t.Expiries() {
			d.checkCertificateExpiry(CheckPeerTrust, e.File, e.NotAfter)
		}
		d.reportOK(CheckPeerTrust, "", "the peer secret or certificates are valid")
		return
	}
	d.peerSecurity = peer.PlaintextSecurity{}
	switch {
	case c.PeerInsecure:
		d.reportWarning(CheckPeerTrust, "give all sidecars the same --peer-secret-file, or certificates",
			"peer traffic is unencrypted, and anyone who can reach the peer port is trusted")
	case c.PeerPortDisabled:
		d.reportOK(CheckPeerTrust, "", "the peer port stays closed, so no node can join this single-node cluster")
	default:
		d.reportOK(CheckPeerTrust, "", "peer traffic is unencrypted on loopback, so all local users are trusted")
	}
}

// checkAPICertificate checks that the API certificate is usable.
func (d *checker) checkAPICertificate(ctx context.Context) {
	cert, err := d.cfg.LoadAPICertificate(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		d.reportFailure(CheckAPICertificate, "", "correct --api-tls-cert and --api-tls-key, or --api-client-ca",
			"the certificate cannot be used: %v", err)
	case cert != nil:
		d.warnWorldReadable(CheckAPICertificate, d.cfg.APITLSKey)
		d.checkCertificateExpiry(CheckAPICertificate, d.cfg.APITLSCert, cert.NotAfter())
	}
}

// checkAPIKeys checks that the auth file, which lists the API keys, can be loaded.
func (d *checker) checkAPIKeys(ctx context.Context) {
	ring, err := d.cfg.LoadAPIKeys(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		d.reportFailure(CheckAPIKeys, "", "", "the auth file cannot be used: %v", err)
	case ring != nil:
		d.warnWorldReadable(CheckAPIKeys, d.cfg.APIAuthFile)
		d.reportOK(CheckAPIKeys, "", "API keys in %s: %d", d.cfg.APIAuthFile, ring.Len())
	}
}

// checkCertificateExpiry checks a certificate's expiration time.
func (d *checker) checkCertificateExpiry(c CheckName, file string, notAfter time.Time) {
	const replace = "replace the file; it is reloaded without a restart"
	date := notAfter.UTC().Format(time.DateTime)
	switch left := time.Until(notAfter); {
	case left < 0:
		d.reportFailure(c, "", replace, "%s has a certificate that expired at %s", file, date)
	case left < mtls.ExpiryWarningPeriod:
		d.reportWarning(c, replace, "%s has a certificate that expires soon, at %s", file, date)
	default:
		d.reportOK(c, "", "%s has a certificate that is valid until %s", file, date)
	}
}

func (d *checker) warnWorldReadable(c CheckName, files ...string) {
	for _, file := range mtls.WorldReadableFiles(files...) {
		d.reportWarning(c, "chmod 600 "+file, "%s is world-readable", file)
	}
}
