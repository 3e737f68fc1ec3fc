package config

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/reload"
	"github.com/sidelock/sidelock/raftnode/peer/mtls"
)

// LoadPeerCredentials loads the secret or certificates for the peer port and reloads them on change until ctx is done. It
// returns nil if peer authentication is disabled.
func (cfg *Serve) LoadPeerCredentials(ctx context.Context, log *slog.Logger) (*mtls.Manager, error) {
	switch {
	case cfg.PeerSecretFile != "":
		return mtls.FromSecret(ctx, cfg.PeerSecretFile, log, mtls.WithAlarms(cfg.Alarms))
	case cfg.peerSecret != "":
		return mtls.FromSecretText(ctx, PeerSecretEnvVar, cfg.peerSecret, log)
	case cfg.PeerTLSCert != "":
		t, err := mtls.FromCertificates(ctx, cfg.PeerTLSCA, cfg.PeerTLSCert, cfg.PeerTLSKey, log, mtls.WithAlarms(cfg.Alarms))
		if err == nil && cfg.ClusterName != "" && cfg.ClusterName != t.ClusterName() {
			t.Close()
			return nil, fmt.Errorf(
				"--cluster-name is %q, but the certificate in %s (--peer-tls-cert) is for cluster %q. "+
					"To fix: omit --cluster-name, or issue a certificate for the right cluster",
				cfg.ClusterName, cfg.PeerTLSCert, t.ClusterName())
		}
		return t, err
	}
	return nil, nil
}

// LoadAPIKeys loads the API keys and reloads them on change until ctx is done. It returns nil if API authentication is
// disabled.
func (cfg *Serve) LoadAPIKeys(ctx context.Context, log *slog.Logger) (ring *keys.Keyring, err error) {
	file := cfg.APIAuthFile
	if file == "" {
		return nil, nil
	}
	ring = &keys.Keyring{OnChange: func(removed, added []string) {
		log.Info("API keys changed", "removed", removed, "added", added)
		if cfg.AuditLogger != nil {
			cfg.AuditLogger.Info("keys_changed", "removed", removed, "added", added)
		}
	}}
	report := func(loadErr error) {
		cfg.Alarms.ReportReload(alarm.AuthFileReloadFailed, loadErr, file, "the previous API keys, including any removed ones,")
		if soon := ring.ExpiryWarning(time.Now()); soon != "" {
			log.Warn(soon)
		}
		if cfg.APIClientCA == "" && ring.AcceptsCertificates() {
			log.Warn("auth file has entries for client certificates, but there is no client CA", "file", file,
				"hint", "set --api-client-ca")
		}
	}
	warnIfWorldReadable(log, file)
	if err := watchFiles(ctx, log, fileLoader(file, ring.Load), report, file); err != nil {
		return nil, fmt.Errorf("--api-auth-file %s: %w", file, err)
	}
	return ring, nil
}

// LoadAPICertificate loads the API's certificate and client CAs, and reloads them on change until ctx is done. It
// returns nil if the API does not use TLS.
func (cfg *Serve) LoadAPICertificate(ctx context.Context, log *slog.Logger) (cert *clientconn.Certificate, err error) {
	if cfg.APITLSCert == "" {
		return nil, nil
	}
	cert = new(clientconn.Certificate)
	load := func() error {
		chain, err := reload.ReadPEM(cfg.APITLSCert)
		if err != nil {
			return err
		}
		key, err := reload.ReadPEM(cfg.APITLSKey)
		if err != nil {
			return err
		}
		return cert.Load(chain, key)
	}
	report := func(loadErr error) {
		cfg.Alarms.ReportReload(alarm.APICertificateReloadFailed, loadErr, cfg.APITLSCert+" and "+cfg.APITLSKey,
			"the previous certificate and key")
		mtls.LogExpiryWarnings(log, time.Now(), cfg.APICertExpiry(cert))
	}
	warnIfWorldReadable(log, cfg.APITLSKey)
	if err := watchFiles(ctx, log, load, report, cfg.APITLSCert, cfg.APITLSKey); err != nil {
		return nil, fmt.Errorf("--api-tls-cert %s and --api-tls-key %s: %w", cfg.APITLSCert, cfg.APITLSKey, err)
	}
	if cert.ClientCAs, err = cfg.loadClientCAs(ctx, log); err != nil {
		return nil, err
	}
	return cert, nil
}

// loadClientCAs returns nil if the API does not accept client certificates.
func (cfg *Serve) loadClientCAs(ctx context.Context, log *slog.Logger) (*keys.ClientCAs, error) {
	file := cfg.APIClientCA
	if file == "" {
		return nil, nil
	}
	cas := new(keys.ClientCAs)
	report := func(loadErr error) {
		cfg.Alarms.ReportReload(alarm.APIClientCAReloadFailed, loadErr, file, "the previous CAs, including any removed ones,")
	}
	if err := watchFiles(ctx, log, fileLoader(file, cas.Load), report, file); err != nil {
		return nil, fmt.Errorf("--api-client-ca %s: %w", file, err)
	}
	return cas, nil
}

// fileLoader returns a function that passes the current content of file to load.
func fileLoader(file string, load func(content []byte) error) func() error {
	return func() error {
		content, err := reload.ReadFile(file)
		if err != nil {
			return err
		}
		return load(content)
	}
}

// APICertExpiry returns the expiry of the API's certificate, or nil if there is none.
func (cfg *Serve) APICertExpiry(cert *clientconn.Certificate) []mtls.CertExpiry {
	if cert == nil {
		return nil
	}
	return []mtls.CertExpiry{{
		Purpose:  "api",
		File:     cfg.APITLSCert,
		NotAfter: cert.NotAfter(),
		Lifetime: cert.Lifetime(),
	}}
}

// watchFiles calls load immediately and again whenever one of the files changes. If a reload fails, the previous
// content stays in effect. It calls report with the result of each load, and again once a day.
func watchFiles(ctx context.Context, log *slog.Logger, load func() error, report func(loadErr error), files ...string) error {
	first := true
	_, err := reload.Watch(ctx, 0, files, func() error {
		err := load()
		if err == nil && !first {
			log.Info("reloaded API credentials", "file", files[0])
		}
		first = false
		return err
	}, func(loadErr error) {
		if loadErr != nil {
			log.Error("failed to reload API credentials", "file", files[0], "err", loadErr,
				"hint", "the previous content remains in effect; fix the file, or this node will fail to restart")
		}
		report(loadErr)
	})
	return err
}

func warnIfWorldReadable(log *slog.Logger, secretFile string) {
	for _, file := range mtls.WorldReadableFiles(secretFile) {
		log.Warn("file is world-readable", "file", file, "hint", "run chmod 600")
	}
}
