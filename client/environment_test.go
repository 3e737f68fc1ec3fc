package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testca"
)

func TestNew_CredentialVariables_FillInForOptions(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), ",")
		for _, cert := range r.TLS.PeerCertificates {
			fmt.Fprint(w, cert.DNSNames[0])
		}
	}))
	s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	defer s.Close()
	ca := testca.New(t)
	fromEnv, own := ca.IssueClientCert(t, "env-cert").WriteFiles(t), ca.IssueClientCert(t, "own-cert").WriteFiles(t)
	t.Setenv("SIDELOCK_SERVER", s.Listener.Addr().String())
	t.Setenv("SIDELOCK_API_CA", testca.WriteFile(t, certificatePEM(s)))
	t.Setenv("SIDELOCK_API_KEY_FILE", testca.WriteFile(t, []byte("file-key")))
	t.Setenv("SIDELOCK_API_CLIENT_CERT", fromEnv.Cert)
	t.Setenv("SIDELOCK_API_CLIENT_KEY", fromEnv.Key)
	for name, tt := range map[string]struct {
		base, envKey  string
		options       []Option
		want, wantErr string
	}{
		"key file":             {want: "file-key,env-cert"},
		"key":                  {envKey: "env-key", want: "env-key,env-cert"},
		"explicit key":         {options: []Option{WithAPIKey("own-key")}, want: "own-key,env-cert"},
		"explicit certificate": {options: []Option{WithClientCertificate(own.Cert, own.Key)}, want: ",own-cert"},
		"explicit address":     {base: s.URL, options: []Option{WithCA(certificatePEM(s))}, want: ","},
		"explicit CA":          {options: []Option{WithCA(ca.PEM())}, wantErr: "not trusted"},
		"explicit transport":   {options: []Option{WithTransport(new(http.Transport))}, wantErr: "pass an address"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("SIDELOCK_API_KEY", tt.envKey)
			var got strings.Builder
			c, err := New(tt.base, tt.options...)
			if err == nil {
				defer c.Close()
				err = c.Do(t.Context(), http.MethodGet, "/", nil, &got)
			}
			if got.String() != tt.want || !strings.Contains(fmt.Sprint(err), tt.wantErr) {
				t.Errorf("the server got %q (%v), want %q (%s)", &got, err, tt.want, tt.wantErr)
			}
		})
	}
}

func TestNew_RelativeCAFile_IgnoresLaterWorkingDirectory(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer s.Close()
	enterDirWithCA := func(ca []byte) {
		t.Chdir(t.TempDir())
		if err := os.WriteFile("ca.pem", ca, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	enterDirWithCA(testca.New(t).PEM())
	c, err := New(s.URL, WithCAFile("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	enterDirWithCA(certificatePEM(s))
	if err := c.Do(t.Context(), http.MethodGet, "/", nil, io.Discard); !errors.As(err, new(*tls.CertificateVerificationError)) {
		t.Errorf("got %v, want an untrusted certificate", err)
	}
}

func TestNew_RelativeAPIKeyFile_IgnoresLaterWorkingDirectory(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer s.Close()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("key", []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := New(s.URL, WithAPIKeyFile("key"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	t.Chdir(t.TempDir())
	if err := c.Do(t.Context(), http.MethodGet, "/", nil, io.Discard); err != nil {
		t.Error(err)
	}
}
