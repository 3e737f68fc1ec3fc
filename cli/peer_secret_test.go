package cli

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

const (
	testPeerSecret = "q3Zr8vXk1LmT0yWc5NbH7uJd2FsG9aEo4RiP6xKt"
	peerSecretPair = "SIDELOCK_PEER_SECRET=" + testPeerSecret
)

func TestPeerSecretVariable_SecuresPeerPort(t *testing.T) {
	cfg := mustServe(t, []string{peerSecretPair}, "--bootstrap-expect", "1", "--peer-addr", "10.0.0.1:5626")
	var log strings.Builder
	credentials, err := cfg.LoadPeerCredentials(t.Context(), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil || credentials == nil {
		t.Fatalf("got the credentials %v and the error %v", credentials, err)
	}
	credentials.Close()
	if len(cfg.Warnings) > 0 || strings.Contains(log.String(), testPeerSecret) {
		t.Errorf("got the warnings %q and the log %q", cfg.Warnings, log.String())
	}
}

func TestPeerSecretVariable_Mistake_IsRejectedWithoutShowingIt(t *testing.T) {
	for _, c := range []struct{ env, args, want string }{
		{"SIDELOCK_PEER_SECRET=", "", "SIDELOCK_PEER_SECRET: the value is empty"},
		{"SIDELOCK_PEER_SECRET=", "--peer-secret-file FILE", "SIDELOCK_PEER_SECRET: the value is empty"},
		{peerSecretPair, "--peer-secret-file FILE", "SIDELOCK_PEER_SECRET is set too"},
		{peerSecretPair + " SIDELOCK_PEER_SECRET_FILE=/f", "", "SIDELOCK_PEER_SECRET is set too"},
		{peerSecretPair, "--peer-tls-ca FILE --peer-tls-cert FILE --peer-tls-key FILE", "SIDELOCK_PEER_SECRET: cannot be combined"},
		{peerSecretPair, "--peer-insecure", "--peer-insecure: cannot be combined"},
		{"", "--peer-secret=" + testPeerSecret, "unknown flag: --peer-secret"},
		{"", "--config " + writeConfigFile(t, "peer-secret: "+testPeerSecret), `unknown key "peer-secret"`},
	} {
		out := invoke(t, strings.Fields(c.env), argsWithFile(t, "serve "+c.args)...)
		if out.code != ExitUsage || out.served || strings.Contains(out.stderr, testPeerSecret) {
			t.Errorf("%s %s: exit code %d: %s", c.env, c.args, out.code, out.stderr)
		}
		mustContain(t, out.stderr, c.want)
	}
}

func TestPeerSecretVariable_Doctor_ChecksItWithoutShowingIt(t *testing.T) {
	for suffix, want := range map[string]string{
		"":        "the peer secret or certificates are valid",
		"\nshort": "SIDELOCK_PEER_SECRET is not valid: the secret in line 2",
	} {
		out := invoke(t, []string{peerSecretPair + suffix}, "doctor", "--data-dir", t.TempDir(),
			"--api-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0")
		mustContain(t, out.stdout, want)
		if strings.Contains(out.stdout+out.stderr, testPeerSecret) {
			t.Errorf("the output shows the secret:\n%s%s", out.stdout, out.stderr)
		}
	}
}

// These are the environments of the commands of run and elect, of their hooks, and of the nodes of dev.
func TestPeerSecretVariable_IsNotPassedToChildren(t *testing.T) {
	env := newEnvironment([]string{peerSecretPair, "KEPT=1"})
	h := &holdRunner{invocation: &invocation{env: env}}
	for name, child := range map[string][]string{"command": h.childEnv(1), "hook": h.onLostEnv(1), "dev": withoutSidecarEnvVars(env)} {
		if text := fmt.Sprint(child); strings.Contains(text, testPeerSecret) || !strings.Contains(text, "KEPT=1") {
			t.Errorf("%s: %s", name, text)
		}
	}
}
