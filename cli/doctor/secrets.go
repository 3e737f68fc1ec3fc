package doctor

import (
	"context"
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/peer/mtls"
)

// checkPeerTLS loads the peer secret or certificates in the same way as a node does.
func (c *checker) checkPeerTLS(ctx context.Context) {
	cfg := &c.cfg
	t, err := cfg.LoadPeerCredentials(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		c.reportFailure(CheckPeerTrust, "", "", "%v", err)
		return
	case t != nil:
		c.peerSecurity = t
		c.warnWorldReadable(CheckPeerTrust, cfg.PeerSecretFile, cfg.PeerTLSKey)
		for _, e := range t.Expiries() {
			c.checkCertificateExpiry(CheckPeerTrust, e.File, e.NotAfter)
		}
		c.reportOK(CheckPeerTrust, "", "the peer secret or certificates are valid")
		return
	}
	c.peerSecurity = peer.PlaintextSecurity{}
	switch {
	case cfg.PeerInsecure:
		c.reportWarning(CheckPeerTrust, "give all sidecars the same --peer-secret-file, or certificates",
			"peer traffic is unencrypted, and anyone who can reach the peer port is trusted")
	case cfg.PeerPortDisabled:
		c.reportOK(CheckPeerTrust, "", "the peer port stays closed, so no node can join this single-node cluster")
	default:
		c.reportOK(CheckPeerTrust, "", "peer traffic is unencrypted on loopback, so all local users are trusted")
	}
}

// checkAPICertificate checks that the API certificate is usable.
func (c *checker) checkAPICertificate(ctx context.Context) {
	cert, err := c.cfg.LoadAPICertificate(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		c.reportFailure(CheckAPICertificate, "", "correct --api-tls-cert and --api-tls-key, or --api-client-ca",
			"the certificate cannot be used: %v", err)
	case cert != nil:
		c.warnWorldReadable(CheckAPICertificate, c.cfg.APITLSKey)
		c.checkCertificateExpiry(CheckAPICertificate, c.cfg.APITLSCert, cert.NotAfter())
	}
}

// checkAPIKeys checks that the auth file, which lists the API keys, can be loaded.
func (c *checker) checkAPIKeys(ctx context.Context) {
	ring, err := c.cfg.LoadAPIKeys(ctx, slog.New(slog.DiscardHandler))
	switch {
	case err != nil:
		c.reportFailure(CheckAPIKeys, "", "", "the auth file cannot be used: %v", err)
	case ring != nil:
		c.warnWorldReadable(CheckAPIKeys, c.cfg.APIAuthFile)
		c.reportOK(CheckAPIKeys, "", "API keys in %s: %d", c.cfg.APIAuthFile, ring.Len())
	}
}

// checkCertificateExpiry checks a certificate's expiration time.
func (c *checker) checkCertificateExpiry(check CheckName, file string, notAfter time.Time) {
	const replace = "replace the file; it is reloaded without a restart"
	date := notAfter.UTC().Format(time.DateTime)
	switch left := time.Until(notAfter); {
	case left < 0:
		c.reportFailure(check, "", replace, "%s has a certificate that expired at %s", file, date)
	case left < mtls.ExpiryWarningPeriod:
		c.reportWarning(check, replace, "%s has a certificate that expires soon, at %s", file, date)
	default:
		c.reportOK(check, "", "%s has a certificate that is valid until %s", file, date)
	}
}

func (c *checker) warnWorldReadable(check CheckName, files ...string) {
	for _, file := range mtls.WorldReadableFiles(files...) {
		c.reportWarning(check, "chmod 600 "+display.ShellWord(file), "%s is world-readable", file)
	}
}
