package config

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestAuthFile_WorldReadable_IsLogged(t *testing.T) {
	for mode, warned := range map[os.FileMode]bool{0o600: false, 0o644: true} {
		file := filepath.Join(t.TempDir(), "keys.yaml")
		if err := os.WriteFile(file, []byte(apitest.AuthFile), mode); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		cfg := Serve{APIAuthFile: file}
		if _, err := cfg.LoadAPIKeys(t.Context(), slog.New(slog.NewTextHandler(&log, nil))); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(log.String(), "chmod 600"); got != warned {
			t.Errorf("mode %v: %q", mode, log.String())
		}
	}
}

func TestCredentials_ReloadFails_RaisesAlarmUntilFixed(t *testing.T) {
	cert, key := newKeyPair(t)
	for want, tt := range map[alarm.Type]struct {
		content string
		load    func(ctx context.Context, cfg *Serve, file string, log *slog.Logger) error
	}{
		alarm.AuthFileReloadFailed: {apitest.AuthFile, func(ctx context.Context, cfg *Serve, file string, log *slog.Logger) error {
			cfg.APIAuthFile = file
			_, err := cfg.LoadAPIKeys(ctx, log)
			return err
		}},
		alarm.APICertificateReloadFailed: {cert + key, func(ctx context.Context, cfg *Serve, file string, log *slog.Logger) error {
			cfg.APITLSCert, cfg.APITLSKey = file, file
			_, err := cfg.LoadAPICertificate(ctx, log)
			return err
		}},
		alarm.PeerCredentialsReloadFailed: {"k3Zr8mQ1vX7pL0sT5yB9nC2dF6gH4jW+aE/uRiOoPqM=\n", func(ctx context.Context, cfg *Serve, file string, log *slog.Logger) error {
			cfg.PeerSecretFile = file
			_, err := cfg.LoadPeerCredentials(ctx, log)
			return err
		}},
	} {
		t.Run(string(want), func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "credentials")
			synctest.Test(t, func(t *testing.T) {
				cfg := &Serve{Alarms: new(alarm.Set)}
				write := func(content string) []alarm.Alarm {
					if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Minute)
					return cfg.Alarms.Active()
				}
				write(tt.content)
				if err := tt.load(t.Context(), cfg, file, slog.New(slog.DiscardHandler)); err != nil {
					t.Fatal(err)
				}
				got := write("hunter2: x")
				if len(got) != 1 || got[0].Type != want || !strings.Contains(got[0].Message, file) || strings.Contains(got[0].Message, "hunter2") {
					t.Errorf("got alarms %v, want one that names the file without quoting it", got)
				}
				if got := write(tt.content); got != nil {
					t.Errorf("got alarms %v after the file was fixed", got)
				}
			})
		})
	}
}

// newKeyPair returns a self-signed certificate and its key in PEM format. It is valid in fake time too.
func newKeyPair(t *testing.T) (cert, key string) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(1, 0, 0), DNSNames: []string{"localhost"}}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}
