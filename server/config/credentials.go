package config

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/internal/peer/mtls"
	"github.com/sidelock/sidelock/internal/reload"
)

// PeerTrust reads the secret or the certificates of the peer port, and follows their files until
// ctx ends. It returns nil if peers do not authenticate.
func (cfg *Serve) PeerTrust(ctx context.Context, log *slog.Logger) (*mtls.Trust, error) {
	switch {
	case cfg.PeerSecretFile != "":
		return mtls.FromSecret(ctx, cfg.PeerSecretFile, log)
	case cfg.PeerTLSCert != "":
		t, err := mtls.FromCertificates(ctx, cfg.PeerTLSCA, cfg.PeerTLSCert, cfg.PeerTLSKey, log)
		if err == nil && cfg.ClusterName != "" && cfg.ClusterName != t.ClusterName() {
			t.Close()
			return nil, fmt.Errorf(
				"--cluster-name is %q, but the certificate in %s (--peer-tls-cert) is of cluster %q: omit --cluster-name, or issue a certificate for the right cluster",
				cfg.ClusterName, cfg.PeerTLSCert, t.ClusterName())
		}
		return t, err
	}
	return nil, nil
}

// APIKeys reads the keys that the API accepts, and follows their file until ctx ends. It returns
// nil if callers need no key.
func (cfg *Serve) APIKeys(ctx context.Context, log *slog.Logger) (ring *keys.Ring, err error) {
	file := cfg.APIAccessFile
	if file == "" {
		return nil, nil
	}
	ring = &keys.Ring{Changed: func(ended, added []string) {
		log.Info("API keys changed", "ended", ended, "new", added)
		if cfg.Audit != nil {
			cfg.Audit.Info("keys_changed", "ended", ended, "new", added)
		}
	}}
	load := func() error {
		content, err := reload.Read(file)
		if err != nil {
			return err
		}
		return ring.Load(content)
	}
	remind := func() {
		if soon := ring.ExpireSoon(time.Now()); soon != "" {
			log.Warn(soon)
		}
	}
	if err := follow(ctx, log, load, remind, file); err != nil {
		return nil, fmt.Errorf("--api-access-file %s: %w", file, err)
	}
	return ring, nil
}

// APICertificate reads the certificate of the API, and follows its files until ctx ends. It returns
// nil if the API does not use TLS.
func (cfg *Serve) APICertificate(ctx context.Context, log *slog.Logger) (cert *httpapi.Certificate, err error) {
	if cfg.APITLSCert == "" {
		return nil, nil
	}
	cert = new(httpapi.Certificate)
	load := func() error {
		chain, err := reload.Read(cfg.APITLSCert)
		if err != nil {
			return err
		}
		key, err := reload.Read(cfg.APITLSKey)
		if err != nil {
			return err
		}
		return cert.Load(chain, key)
	}
	remind := func() { mtls.WarnExpiring(log, time.Now(), cfg.APIExpiry(cert)) }
	if err := follow(ctx, log, load, remind, cfg.APITLSCert, cfg.APITLSKey); err != nil {
		return nil, fmt.Errorf("--api-tls-cert %s and --api-tls-key %s: %w", cfg.APITLSCert, cfg.APITLSKey, err)
	}
	return cert, nil
}

// APIExpiry returns when the certificate of the API expires; nil without a certificate.
func (cfg *Serve) APIExpiry(cert *httpapi.Certificate) []mtls.Expiry {
	if cert == nil {
		return nil
	}
	return []mtls.Expiry{{Use: "api", File: cfg.APITLSCert, NotAfter: cert.NotAfter(), Life: cert.Lifetime()}}
}

// follow calls load now, and again whenever a file changes. If a later load fails, the earlier
// content stays in effect. follow calls remind after each load and once a day.
func follow(ctx context.Context, log *slog.Logger, load func() error, remind func(), files ...string) error {
	first := true
	_, err := reload.Follow(ctx, 0, files, func() error {
		err := load()
		if err == nil && !first {
			log.Info("a file of the API was read again and is in force", "file", files[0])
		}
		first = false
		return err
	}, func(fault error) {
		if fault != nil {
			log.Error(
				"a file of the API cannot be used: what was in it before stays in force, and this node could not start again",
				"file", files[0], "err", fault)
		}
		remind()
	})
	for _, file := range mtls.ReadableByAll(files[len(files)-1]) { // the last one is secret
		log.Warn("every user may read this file: run chmod 600", "file", file)
	}
	return err
}
